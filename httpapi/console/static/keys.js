// The namespaces, and the keys of one.

import { local, read, record, space } from './api.js';
import { age, at, count, h, refresh, table } from './dom.js';
import { choice, entry, more } from './parts.js';
import { forPerson, namespaces } from './watch.js';
import { rowLink, statuses, tag, to } from './words.js';

export default async function keys([namespace], query) {
  return namespace ? list(namespace, query) : spaces();
}

const counts = [
  ['In flight', 'pending'], ['Uncertain', 'uncertain'], ['Committed', 'committed'], ['Failed', 'failed', 'wide'],
  ['Expired', 'expired', 'wide'], ['Released', 'released', 'wide'], ['Cancelled', 'cancelled', 'wide'],
];
const size = (bytes) => (bytes < 1e6 ? `${count(bytes / 1e3)} kB` : `${count(bytes / 1e6)} MB`);

function spaces() {
  const page = h('section.card');
  const columns = ['Namespace', ...counts.map(([text, , kind = '']) => [text, `num ${kind}`]), ['Size', 'num wide']];
  const draw = () => refresh(page, table('Namespaces', columns, namespaces().map(([name, n]) => h('tr',
    h('td', h('a.row', { href: to('keys', [name]) }, name)),
    counts.map(([, status, kind = '']) => h(`td.num ${kind}${status === 'uncertain' && forPerson(n) ? ' hot' : ''}`,
      n[status] ? count(n[status]) : '–')),
    h('td.num.wide', size(n.bytes), n.kept ? ` + ${count(n.kept)} kept` : '')))));
  draw();
  const note = ['Choose a namespace, or ', h('a', { href: '#/find' }, 'find a key by what was sent and who sent it'), '.'];
  return { title: 'Keys', note, body: page, changed: draw };
}

// rules describes the namespace's policy.
function rules({ policy: p, heldSince, holdReason }) {
  if (!p) return '';
  const held = heldSince && h('div.box.warn',
    h('p', h('b', `Held since ${at(heldSince)}: `), `keys that the cluster does not know are refused, because they may have run already. ${holdReason ?? ''}`));
  return [held, h('p.lead',
    `An outcome is ${p.onDuplicate === 'reject' ? 'kept' : 'replayed'} for ${p.ttl}. `,
    p.onExpired === 'rerun' ? 'After that the key may run again. ' : `After that the key is refused for ${p.keepForever ? 'ever' : `${p.retention}, and can then run again`}. `,
    `A lease lasts ${p.lease} by default. If it ends without an outcome, `,
    p.onLeaseExpiry === 'rerun' ? h('b', 'the next caller takes over, and the work can run twice.') : 'the key becomes uncertain.')];
}

const row = (r) => h('tr',
  h('td', rowLink(r)),
  h('td', tag(r.status)),
  h('td.wide.name', r.operation || '–'),
  h('td', age(r.createdAt)),
  h('td.num.wide', r.replays ? count(r.replays) : '–'));

async function list(namespace, query) {
  const filter = { status: query.get('status') ?? '', prefix: query.get('prefix') ?? '' };
  const rows = h('tbody');
  const page = async (cursor) => {
    const { records, nextCursor } = await read(record(namespace), { ...filter, limit: 100, cursor });
    rows.append(...records.map(row));
    return nextCursor;
  };
  const [next, about] = await Promise.all([page(), local(space(namespace)).catch(() => ({}))]);
  const go = (change) => { location.hash = to('keys', [namespace], { ...filter, ...change }); };
  const search = (e) => {
    e.preventDefault();
    go({ prefix: e.target.elements.prefix.value.trim() });
  };
  const none = filter.status || filter.prefix ? 'No keys match.' : 'This namespace has no keys.';
  const any = rows.children.length || next; // a short page need not be the last
  return {
    title: namespace,
    note: rules(about),
    body: h('div.stack',
      h('form.tools', { onsubmit: search },
        choice('Status', filter.status, [['', 'any'], ...statuses], (status) => go({ status })),
        entry('Prefix', 'prefix', filter.prefix), h('button', { type: 'submit' }, 'Show')),
      h('section.card',
        any ? table(`Keys of ${namespace}`, ['Key', 'Status', ['Operation', 'wide'], 'Reserved', ['Replays', 'num wide']], rows) : h('p.dim', none),
        more(next, page))),
  };
}
