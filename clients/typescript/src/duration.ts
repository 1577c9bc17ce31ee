/** A string such as "250ms", "1h30m" or "7d", or a number of milliseconds. */
export type Duration = string | number;

const known = new Map<string, number>(); // most programs use the same few

/** Returns a duration in milliseconds. */
export function ms(duration: Duration): number {
  if (typeof duration === "number") return duration;
  const length = known.get(duration) ?? parse(duration);
  if (known.size < 64) known.set(duration, length);
  return length;
}

function parse(duration: string): number {
  const units: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
  const parts = [...duration.matchAll(/(\d+\.?\d*|\.\d+)(ms|s|m|h|d)/g)];
  if (!parts.length || parts.map((part) => part[0]).join("") !== duration) {
    throw new TypeError(`${JSON.stringify(duration)} is not a duration such as "250ms", "90s", "1h30m" or "7d"`);
  }
  return parts.reduce((sum, [, n, unit]) => sum + Number(n) * units[unit], 0);
}

/** Returns a duration as the API takes it. */
export const written = (duration: Duration): string => `${Math.round(ms(duration))}ms`;
