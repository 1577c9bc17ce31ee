// No declaration of the package may import this file: a user's libraries need not declare setTimeout.

/** Sets a timer that does not keep the process alive. */
export function setUnrefTimeout(run: () => void, ms: number): ReturnType<typeof setTimeout> {
  const timer = setTimeout(run, ms);
  if (typeof timer === "number") (globalThis as { Deno?: { unrefTimer(id: number): void } }).Deno?.unrefTimer(timer);
  else (timer as { unref?(): void }).unref?.();
  return timer;
}
