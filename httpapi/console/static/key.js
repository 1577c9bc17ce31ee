// One key: its history, what a caller gets now, and the form to resolve it.

import { local, may, read, record, space } from './api.js';
import { age, at, clock, count, h, now, plural, put } from './dom.js';
import { command, dot, facts, reread } from './parts.js';
import { recorded } from './response.js';
import { describeRetry } from './retry.js';
import { unbindForm } from './unbind.js';
import { settleOne } from './verdict.js';
import { chapter, quoted, tag, to } from './words.js';

// coming is what will happen to the key at a later time.
function coming(r, policy) {
  const later = [];
  if (r.status === 'pending') later.push([r.leaseExpiresAt, 'The lease ends. Unless the holder extends it or reports an outcome, the key becomes uncertain']);
  if (['committed', 'failed'].includes(r.status)) later.push([r.expiresAt, 'The ttl ends. After that, no response is replayed']);
  if (r.keptForever) later.push(['', r.retainedUntil ? 'The key will be kept for ever, unless the namespace’s policy changes' : 'The key is kept for ever, and never runs again']);
  else if (r.retainedUntil) later.push([r.retainedUntil, 'The record is removed. After that, a retry can run the work as if it were new']);
  if (r.redrivable) later.push([r.redriveUntil, 'The window for retries ends. If the key is still uncertain, it needs an operator']);
  else if (r.status === 'uncertain' && policy.onLeaseExpiry !== 'rerun') later.push(['', 'The key stays uncertain until it is resolved, or its holder reports an outcome']);
  return later.filter(([t]) => !t || Date.parse(t) > now());
}

// outlook says who will settle an uncertain key that a retry can take over, or that has a window for retries.
function outlook(r) {
  if (r.takeover) return h('p.box', h('b', 'Needs no operator.'), ' The next caller takes this key over, and runs the work.');
  if (r.status !== 'uncertain' || !r.redriveUntil) return '';
  if (!r.redrivable) return h('p.box.warn', h('b', 'Needs an operator.'), ' Retries no longer run the work for this key.');
  return h('p.box', h('b', 'Until ', clock(r.redriveUntil), ', a retry can settle this key.'), ' It needs an operator only if it is still uncertain then.');
}

const when = (t) => t && h('p.when', at(t), ' · ', age(t));

function line(event) {
  const [tone, words] = chapter(event);
  return h('li', dot(tone),
    h('p', words, event.actor && [' · ', h('b', event.actor)], event.attempt > 1 && h('span.dim', ` · attempt ${event.attempt}`)),
    event.detail && h('p.quote', event.detail), when(event.time));
}

const story = (r, events, policy) => h('section.card', h('h2', 'History'),
  h('ol.story', events.map(line), coming(r, policy).map(([t, words]) => h('li.later', dot(), h('p', words), when(t)))));

// response is hidden until asked for: somebody may be looking over the user's shoulder.
function response(r, http) {
  if (r.responseWithheld) return h('p.dim', 'A response is stored. The role read does not see it: the roles write, operator and admin do.');
  if (r.responseUnreadable) return h('p.dim', `A response is stored, but ${r.responseUnreadable}.`);
  if (r.responseOmitted) return h('p.dim', 'No response is stored: it was too large, could not be encoded, or was redacted.');
  if (r.response === undefined) return h('p.dim', 'No response was recorded, and none can be added.');
  const place = h('div');
  const shown = () => [
    h('pre', { tabindex: 0, 'aria-label': 'Response' }, http?.text ?? JSON.stringify(r.response, null, 2)),
    r.redacted && h('p.dim', `Secrets were replaced by [REDACTED], so by default only the HTTP API replays this response: ${r.redacted.join(', ')}`),
  ];
  const button = h('button', {
    type: 'button',
    'aria-expanded': 'false',
    onclick() {
      const open = !place.hasChildNodes();
      button.setAttribute('aria-expanded', open);
      button.textContent = open ? 'Hide the response' : 'Show the response';
      put(place, open && shown());
    },
  }, 'Show the response');
  return [h('div.foot', button, h('span.dim', 'The response may contain personal data.')), place];
}

const answer = (r, { policy, heldSince }, http) => h('section.card', h('h2', 'What a retry gets now'), describeRetry(r, policy),
  heldSince && h('p.dim', 'While the namespace is held, a retry that would run may get HTTP 409 idempotency_held instead.'),
  ['committed', 'failed'].includes(r.status) && [h('p.dim', 'A different request with this key is refused as a conflict.'), response(r, http)]);

// The service chose the probe's address: only a web address becomes a link.
const probe = (address) => (/^https?:/.test(address)
  ? h('a', { href: address, target: '_blank', rel: 'noreferrer' }, address) : address);

const about = (r) => h('section.card.ids', h('h2', 'Details'), facts([
  ['Key as sent', r.sentKey], ['Stored as', r.sentKey && r.key], ['Request id', r.correlationId], ['Reason for doubt', r.doubtReason],
  ['Holder', r.holder], ['Probe URL', r.probe && probe(r.probe)], ['Error code', r.errorCode], ['Attempt', count(r.attempt)],
  ['Effect id', r.effectId], ['Redrives', r.redrives && count(r.redrives)],
  ['Attempt id', r.attemptId], ['Fencing token', r.token], ['Replays', r.replays && plural(r.replays, 'time')],
  ['Request digest', r.requestHash], ['Trace', r.traceparent], ['Version', count(r.version)],
], '.mono'));

const further = (namespace, key) => h('section.card', h('h2', 'From a terminal'),
  command(`onced key get ${quoted(key)} -n ${quoted(namespace)}`),
  h('p', h('a', { href: to('live', [], { namespace, key }) }, 'Follow this key'),
    ' · ', h('a', { href: to('find', [key], { all: 1 }) }, 'Records that mention it'),
    may('admin') && [' · ', h('a', { href: to('audit', [], { namespace, key }) }, 'Audit entries')]));

// watched says that the key has changed since it was drawn. It keeps what is typed.
function watched(r) {
  const says = h('div', { role: 'status' });
  let asked = now();
  const look = async () => {
    if (document.hidden || now() - asked < 5000) return;
    asked = now();
    const fresh = await read(record(r.namespace, r.key)).catch((e) => (e.status === 404 ? { status: 'removed' } : r));
    const same = fresh.version === r.version && fresh.status === r.status && fresh.redrivable === r.redrivable;
    if (same !== says.hasChildNodes()) return;
    put(says, !same && h('button.box.run', { type: 'button', onclick: () => reread(says) }, 'The key has changed. Reload'));
  };
  return [says, look];
}

export default async function key([namespace, name]) {
  const [r, { events }, ns] = await Promise.all([
    read(record(namespace, name)),
    read(`${record(namespace, name)}/events`),
    local(space(namespace)),
  ]);
  const http = await recorded(r.response);
  const form = r.status === 'uncertain' ? settleOne(r, ns.policy) : unbindForm(r);
  const [says, look] = watched(r);
  return {
    title: r.sentKey || name,
    mono: true,
    mark: tag(r.status),
    note: [h('a', { href: to('keys', [namespace]) }, namespace), r.operation && ` · ${r.operation}`],
    body: [says, h('div.sides',
      h('div.stack', outlook(r), story(r, events, ns.policy), form || about(r)),
      h('div.stack', answer(r, ns, http), form && about(r), further(namespace, name)))],
    changed() {
      form?.changed?.();
      look();
    },
  };
}
