// What a retry of a key gets. The verdict form, its confirmation and the key's page all say it from here.

import { h } from './dom.js';
import { facts } from './parts.js';
import { describeExecReplay, isGuardKey } from './replayable.js';
import { describeGuardReplay } from './response.js';

const refusal = (status, code) => `HTTP ${status} idempotency_${code}`;
const duplicate = refusal(409, 'duplicate');

// Each case is a sentence, then the response through a guard, from the API, from a client library and from onced exec.
const refused = (says, response) => [says, response, response];
const runs = (says) => [says, 'the service’s new response', 'HTTP 201, with a new claim'];

function describeSettled(r, policy) {
  const failed = r.status === 'failed';
  const says = `The key is recorded as ${r.status}, so a retry does not run the work.`;
  const nothing = [duplicate, duplicate, 'an error with the code idempotency_duplicate', 'exit code 125'];
  if (policy.onDuplicate === 'reject') return [`${says} This namespace replays no responses.`, ...nothing];
  if (r.responseUnreadable) return [says, ...nothing];

  if (r.responseWithheld) { // so is whether a secret was redacted from it
    const unless = 'the stored response, or an error if it is incomplete';
    return [says, unless, 'HTTP 200, with the verdict and the response', failed ? 'the error Failed (in Go, FailedError)' : unless];
  }

  const stored = r.response !== undefined;
  const result = stored && !r.redacted?.length ? 'the stored response' : 'the error NotReplayable (in Go, ErrReplay)';
  return [says, describeGuardReplay(r) ?? duplicate, `HTTP 200, with the verdict ${stored ? 'and the' : 'but no'} response`,
    failed ? 'the error Failed (in Go, FailedError)' : result, describeExecReplay(r)];
}

function describeByStatus(r, policy) {
  if (r.redrivable) {
    return ['A retry with redriveFor and the same credentials runs the work again, with the same effect id. Other retries are refused.',
      'the service’s new response, or HTTP 409', 'HTTP 201 with a new claim, or HTTP 409'];
  }
  if (r.takeover) return runs('This namespace lets the next retry take over, so the work may run twice.');
  switch (r.status) {
    case 'pending': return refused('An attempt holds the key, so a retry must wait.', refusal(409, 'in_flight'));
    case 'uncertain': return refused('The work may or may not have run, so a retry is refused.', policy.onLeaseExpiry === 'rerun'
      ? 'HTTP 409' : refusal(409, 'uncertain'));
    case 'cancelled': return refused('The key was cancelled, so a retry is refused.', refusal(409, 'cancelled'));
    case 'released': return runs(`The key is free. The next retry runs the work, with ${r.unbound ? 'any' : 'the same'} request.`);
    case 'expired': return policy.onExpired === 'rerun' && !r.keptForever
      ? runs('The ttl has ended, and this namespace then lets a retry run the work again.')
      : refused('The ttl has ended. A retry does not run the work, and no response is replayed.', refusal(410, 'key_expired'));
    default: return describeSettled(r, policy);
  }
}

// describeRetry describes what the same request gets for a record.
export function describeRetry(r, policy = {}) {
  const [says, guard, api, library, exec] = describeByStatus(r, policy);
  return h('div.retry', h('p', says),
    facts([['Gateway or middleware', guard], ['HTTP API', api], ['Client library', library], ['onced exec', !isGuardKey(r) && exec]]),
    library && policy.onDuplicate !== 'reject' && h('p.dim', 'A webhook route responds 2xx if the key is committed, or if an operator gave the verdict.',
      ' A route that rejects duplicates responds 409.'));
}

// describeRetryAfterVerdict describes it for records that get the body of a resolve. policies is a Map by
// namespace. Where they differ in whether they replay, each kind gets its own description.
export function describeRetryAfterVerdict({ verdict, response, unbound }, records, policies) {
  const kinds = Map.groupBy(records, (r) => verdict !== 'not_applied' && policies.get(r.namespace).onDuplicate);
  return [...kinds.values()].map((some) => [
    kinds.size > 1 && h('p', h('b', `In ${[...new Set(some.map((r) => r.namespace))].join(', ')}:`)),
    describeRetry({
      ...(some.find((r) => !isGuardKey(r)) ?? some[0]),
      status: verdict === 'not_applied' ? 'released' : verdict, response, redrivable: false, takeover: false,
      unbound: unbound || some.every((r) => r.unbound),
    }, policies.get(some[0].namespace)),
  ]);
}
