// The product's words, as in docs/reference/semantics.md, and links that use them.

import { count, h, plural } from './dom.js';

// Each status also has a sign, for those who cannot see colours.
const signs = {
  pending: '◐', uncertain: '?', committed: '✓', failed: '✕', expired: '○', released: '○', cancelled: '–',
  leader: '★', follower: '✓', learner: '✓', candidate: '◐', unreachable: '✕', invited: '○',
};
export const statuses = ['pending', 'uncertain', 'committed', 'failed', 'expired', 'released', 'cancelled'];

export const tag = (status) => h(`span.tag.${signs[status] ? status : 'other'}`,
  h('i', { 'aria-hidden': 'true' }, signs[status] ?? '○'), status);

const enc = encodeURIComponent;
const query = (q) => {
  const s = new URLSearchParams(Object.entries(q ?? {}).filter(([, v]) => v)).toString();
  return s && `?${s}`;
};

// to returns the address of a page: to('keys', ['payments'], {status: 'pending'}).
export const to = (page, parts = [], q) => `#/${[page, ...parts.map(enc)].join('/')}${query(q)}`;

export const keyLink = (namespace, key) => h('a.mono', { href: to('key', [namespace, key]) }, key);

// rowLink opens a record from a list. It has the key as the caller sent it, where that is known.
export const rowLink = (r) => h('a.row.mono', { href: to('key', [r.namespace, r.key]), title: r.sentKey && `Stored as ${r.key}` }, r.sentKey || r.key);

// Events of a key: [tone, words].
const ofKey = {
  granted: ['run', 'was granted'],
  duplicate: ['', 'got a duplicate request'],
  conflict: ['warn', 'was reused with a different request (a conflict)'],
  committed: ['ok', 'was committed'],
  failed: ['bad', 'failed permanently'],
  released: ['', 'was released'],
  cancelled: ['', 'was cancelled'],
  doubted: ['warn', 'is uncertain: its holder does not know whether the work ran'],
  uncertain: ['warn', 'became uncertain: its lease ended without an outcome'],
  resolved: ['ok', 'was resolved'],
  redacted: ['', 'had its response redacted'],
};
const ofMany = {
  conflict: 'conflicts (a key was reused with a different request)',
  doubted: 'keys were reported as uncertain',
  duplicate: 'duplicates',
  resolved: 'keys were resolved',
  uncertain: 'keys became uncertain',
};
const ofCluster = {
  leader: ['ok', 'A leader was elected'],
  leader_dropped: ['bad', 'A leader was dropped'],
  no_leader: ['bad', 'No leader'],
  node_lost: ['bad', 'A node does not respond'],
  node_back: ['ok', 'A node responds again'],
  namespace: ['', 'A namespace was changed'],
};
export const keyKinds = Object.keys(ofKey);
export const clusterKinds = Object.keys(ofCluster);

export const tone = (event) => (ofKey[event.kind] ?? ofCluster[event.kind] ?? [''])[0];

// sentence describes an event, with a link to its subject.
export function sentence(event) {
  const { kind, namespace, key, count: n = 1, detail } = event;
  if (kind === 'namespace') return ['Namespace ', h('a', { href: to('keys', [namespace]) }, namespace), ` was ${detail}`];
  if (!ofKey[kind]) return h('span', detail || ofCluster[kind]?.[1] || kind);
  if (key) {
    return [keyLink(namespace, key), h('span.dim', ` in ${namespace} `), h('span', ofKey[kind][1], n > 1 && ` ${count(n)} times`),
      detail && h('span.dim', ` · ${detail}`)];
  }
  const where = ['uncertain', 'doubted'].includes(kind) ? to('uncertain', [], { namespace }) : to('keys', [namespace]);
  return [h('span', `${count(n)} ${ofMany[kind] ?? kind}`), ' · ', h('a', { href: where }, namespace)];
}

// The events in the history of a key.
const chapters = {
  claimed: ['run', 'Claimed'],
  lapsed: ['warn', 'The lease ended before the holder reported an outcome'],
  doubted: ['warn', 'The holder reported that it does not know the outcome'],
  committed: ['ok', 'Committed: the work ran'],
  failed: ['bad', 'Failed permanently'],
  released: ['', 'Released: the work did not run'],
  cancelled: ['', 'Cancelled: the work must never start'],
  resolved: ['ok', 'Resolved by an operator or a probe'],
  redacted: ['', 'The response was redacted (erased)'],
  replayed: ['', 'Replayed'],
};
export function chapter(event) {
  const [tone, words] = chapters[event.kind] ?? ['', event.kind];
  return [tone, event.kind === 'replayed' ? `Replayed ${plural(event.count ?? 1, 'time')}` : words];
}

// quoted quotes text for a shell.
export const quoted = (text) => (/^[\w.:@%+=,/-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);
