// Limits the connections that a lane is opening. A handshake costs a node as much as many calls, so a slow node must not get more of them.
import { now } from "./platform.js";

const MOST = 2;
const PATIENCE = 3000; // ms after which a handshake makes room for another, because its packets may be lost

export class Handshakes {
  private readonly began: number[] = []; // the oldest first
  private spare = false; // a response has just freed a connection
  private exceeded = { limit: 0, until: 0 };

  /** Whether another request may be sent. */
  get allowed(): boolean {
    const { began } = this;
    return this.spare || began.length < MOST || began[began.length - MOST] <= now() - PATIENCE;
  }

  /** Notes a request. If it has yet to get its connection, `ended` is called when it has, or never will. */
  sent(connecting: Promise<void> | undefined, ended: () => void): void {
    this.spare = false;
    if (!connecting) return;
    const at = now();
    this.began.push(at);
    void connecting.then(() => {
      this.began.splice(this.began.indexOf(at), 1);
      ended();
    });
  }

  responded(): void {
    this.spare = true;
    this.exceeded.until = 0;
  }

  /** Notes that a connect took longer than `limit` milliseconds. */
  timedOut(limit: number): void {
    this.exceeded = { limit, until: now() + PATIENCE };
  }

  /** Reports whether a try would not get a connection within its limit, as the last connect shows. */
  hopeless(connectTimeout = Infinity): boolean {
    return connectTimeout <= this.exceeded.limit && now() < this.exceeded.until;
  }
}
