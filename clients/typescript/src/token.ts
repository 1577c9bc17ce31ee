// The API token, as a text or in a file.
import { node, now } from "./platform.js";
import { BadFile } from "./transport.js";
import type { Warn } from "./warnings.js";

const RELOAD_INTERVAL = 5000; // ms

/** Returns the token without the white space around it. */
export function tokenOf(text: string): string {
  const token = text.trim();
  if (/[^ -~]/.test(token)) throw new TypeError("the token has a character that tokens do not have: an API token is one line of printable ASCII");
  return token;
}

/** The token that calls send. */
export interface Token {
  get(): string | undefined | Promise<string | undefined>;
  accepted?(sent: string | undefined): void;
  /** Reports whether there is another token, so that the call can be repeated. */
  refused?(sent: string | undefined): Promise<boolean>;
}

/**
 * Reads the token every few seconds. A new one may be half written, so the old one is kept until the new one is
 * accepted, or the old one is refused.
 */
export class TokenFile implements Token {
  private current?: string;
  private candidate?: string; // what the file has, if that is another token
  private candidateRefused = false; // the candidate was refused, and is tried again after the next read
  private readAt = -Infinity;
  private reading?: Promise<void>;

  constructor(private readonly file: string, private readonly warn: Warn) {}

  get(): string | undefined | Promise<string | undefined> {
    if (now() - this.readAt <= RELOAD_INTERVAL) return this.candidateOrCurrentToken();
    this.candidateRefused = false;
    return this.reload().then(() => this.candidateOrCurrentToken());
  }

  accepted(sent: string | undefined): void {
    // A batch has the token of its last call, so a refused candidate may not have been sent.
    if (sent && sent === this.candidate && !this.candidateRefused) this.promoteCandidateToken();
  }

  async refused(sent: string | undefined): Promise<boolean> {
    await this.reload();
    if (this.candidate && sent === this.candidate) {
      this.candidateRefused = true;
      this.warn(`the previous API token stays in use: the cluster refuses the new one in ${this.file}`);
    } else if (this.candidate && sent === this.current) {
      this.promoteCandidateToken();
    }
    return this.candidateOrCurrentToken() !== sent;
  }

  private candidateOrCurrentToken(): string | undefined {
    return this.candidate && !this.candidateRefused ? this.candidate : this.current;
  }

  private promoteCandidateToken(): void {
    this.current = this.candidate;
    this.candidate = undefined;
  }

  /** Concurrent calls share one read. */
  private reload(): Promise<void> {
    return (this.reading ??= this.loadCandidateFromFile().finally(() => (this.reading = undefined)));
  }

  private async loadCandidateFromFile(): Promise<void> {
    const { readFile } = await node("fs/promises"), { file } = this;
    try {
      const bytes: Uint8Array = await readFile(file);
      const encoding = bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8"; // by the byte order mark
      const token = tokenOf(new TextDecoder(encoding).decode(bytes));
      if (token.includes(" ") && this.current && this.current !== token) throw new TypeError("it has a space, which tokens do not have");
      if (token) this.setCandidateToken(token);
      else this.warn(`the token's file ${file} is empty, so ${this.current ? "the previous API token stays in use" : "calls have no API token"}`);
    } catch (e) {
      // If the file cannot be read, for example because it is being replaced, use the previous token.
      const fault = new BadFile(`the token's file ${file}`, e);
      if (this.current === undefined) throw fault;
      this.warn(`the previous API token stays in use: ${fault.message}`);
    }
    this.readAt = now();
  }

  private setCandidateToken(saved: string): void {
    if (saved === this.candidate) return;
    this.current ??= saved;
    this.candidate = saved === this.current ? undefined : saved;
    this.candidateRefused = false;
  }
}
