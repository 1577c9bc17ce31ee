// Which responses of a verdict a retry can get. onced resolve has the same rules, in resolve_unreplayable_response.go.

import { exact } from './api.js';
import { count } from './dom.js';

export const isGuardKey = (r) => Boolean(r.sentKey) || /^[A-Z]+ \//.test(r.operation);
const isExecKey = (r) => r.operation === 'exec' || Boolean(r.holder?.endsWith(' (onced exec)'));

// isExecResult follows execchild.Result, which ignores other members.
function isExecResult(v) {
  if (typeof v !== 'object' || Array.isArray(v) || JSON.isRawJSON?.(v)) return false;
  const are = (type, ...names) => names.every((name) => v?.[name] == null || typeof v[name] === type);
  const code = v?.exitCode ?? 0;
  return Number.isInteger(code) && code >= 0 && code <= 255 && are('boolean', 'outputOmitted', 'stderrOmitted')
    && are('string', 'stdout', 'stderr', 'stdoutBase64', 'stderrBase64')
    && [v?.stdoutBase64, v?.stderrBase64].every((coded) => !coded || coded.length % 4 === 0 && /^[\w+/]*={0,2}$/.test(coded) && !coded.includes('_'));
}

// describeExecReplay says how onced exec ends for a settled record. It follows replayExecOutcome.
export function describeExecReplay({ status, response: v, responseOmitted, redacted }) {
  if (status === 'failed' || responseOmitted || v !== undefined && !isExecResult(v)) return 'exit code 125';
  const code = `exit code ${v?.exitCode ?? 0}`;
  if (v?.outputOmitted || redacted?.some((at) => /^(|\/stdout(Base64)?)$/.test(at))) return `exit code 125, or ${code} with --exit-code-only`;
  return `${code}, and ${v?.stdout || v?.stderr || v?.stdoutBase64 || v?.stderrBase64 ? 'the stored' : 'no'} output`;
}

// whyNotReplayable says why retries of these records could not get the typed text, or returns ''. Only a node
// can tell whether the text has a secret, which it then refuses.
export function whyNotReplayable(text, records, policies) {
  if (!text.trim()) return '';
  if (!JSON.rawJSON) return 'This browser is too old, and could change numbers in the response. Use onced resolve instead.';
  let value;
  try {
    value = exact(text);
  } catch {
    value = undefined;
  }
  if (records.some(isExecKey) && (value == null || !isExecResult(value))) {
    return 'onced exec cannot replay this, and would exit with 125. Write it as {"exitCode":0,"stdout":"text"}, or leave the field empty.';
  }
  if (value === undefined) return 'This is not JSON. Text goes in quotes: "like this"';
  if (value === null) {
    return 'A gateway or middleware cannot replay null. Enter a response, or leave the field empty. For a function that returns nothing, use onced resolve.';
  }
  const { size } = new Blob([JSON.stringify(value)]);
  const [name, policy] = [...policies].find(([, p]) => size > p.maxResponseBytes) ?? [];
  return name ? `This has ${count(size)} bytes, and the namespace ${name} keeps only ${count(policy.maxResponseBytes)}. Shorten it, or leave the field empty.` : '';
}
