// What a retry of a key gets. The verdict form, its confirmation and the key's page all say it from here.

import { h } from './dom.js';
import { facts } from './parts.js';
import { describeGuardReplay } from './response.js';

const refusal = (status, code) => `HTTP ${status} idempotency_${code}`;
const duplicate = refusal(409, 'duplicate');

// Each case is a sentence, then the response through a guard, from the API, and from a client library.
const refused = (says, response) => [says, response, response];
const runs = (says) => [says, 'the service’s new response', 'HTTP 201, with a new claim'];

function describeSettled(r, policy) {
  const failed = r.status === 'failed';
  const says = `The key is recorded as ${r.status}, so a retry does not run the work.`;
  if (policy.onDuplicate === 'reject') return refused(`${says} This namespace replays no responses.`, duplicate);
  if (r.responseUnreadable) return refused(says, duplicate);

  if (r.responseWithheld) { // so is whether a secret was redacted from it
    const unless = 'the stored response, or an error if it is incomplete';
    return [says, unless, 'HTTP 200, with the verdict and the response', failed ? 'the error Failed (in Go, FailedError)' : unless];
  }

  const stored = r.response !== undefined;
  const result = stored && !r.redacted?.length ? 'the stored response' : 'the error NotReplayable (in Go, ErrReplay)';
  return [says, describeGuardReplay(r) ?? duplicate, `HTTP 200, with the verdict ${stored ? 'and the' : 'but no'} response`,
    failed ? 'the error Failed (in Go, FailedError)' : result];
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

// describeRetry describes what the same request gets for a record. policy is left out where it is not known.
export function describeRetry(r, policy) {
  const [says, guard, api, library] = describeByStatus(r, policy ?? {});
  const exec = library && r.status === 'committed' && r.response === undefined && !r.responseOmitted && !r.responseWithheld;
  return h('div.retry', h('p', says),
    facts([['Gateway or middleware', guard], ['HTTP API', api], ['Client library', library], ['onced exec', exec && 'exit code 0, and no output']]),
    library && h('p.dim', 'A webhook route responds 2xx if the key is committed, or if an operator gave the verdict.',
      ` A route ${policy ? '' : 'or namespace '}that rejects duplicates responds 409.`));
}

// describeRetryAfterVerdict describes it for the body of a resolve.
// Only a node can tell whether it will keep the response as it is.
export const describeRetryAfterVerdict = ({ verdict, response, unbound }, policy) => [
  describeRetry({ status: verdict === 'not_applied' ? 'released' : verdict, response, unbound }, policy),
  response !== undefined && h('p.dim', 'If the response is too large for the namespace, or a secret in it is redacted, ',
    'a gateway or middleware responds 409, and a client library reports NotReplayable.'),
];
