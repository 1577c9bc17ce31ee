// Who released, resolved, cancelled or configured what.

import { read } from './api.js';
import { age, count, h, table } from './dom.js';
import { entry, more } from './parts.js';
import { keyLink, to } from './words.js';

// The same action on many keys is a single line.
const same = ['action', 'namespace', 'actor', 'credential', 'reason', 'detail'];
const alike = (a, b) => a?.key && b.key && same.every((member) => a[member] === b[member]);

// fold holds the keys of a line beyond the first. Their links are drawn only while it is open.
function fold(namespace) {
  const keys = [];
  const summary = h('summary');
  const list = h('ul.plain');
  const draw = () => el.open && list.append(...keys.slice(list.children.length).map((key) => h('li', keyLink(namespace, key))));
  const el = h('details', { hidden: true, ontoggle: draw }, summary, list);
  el.add = (key) => {
    keys.push(key);
    el.hidden = false;
    summary.textContent = `and ${count(keys.length)} more`;
    draw();
  };
  return el;
}

const row = (e, others) => h('tr',
  h('td', age(e.time)),
  h('td.name', e.actor || '–', e.credential && e.credential !== e.actor && h('span.dim', ` (${e.credential})`)),
  h('td', e.action),
  h('td.name', e.key ? [keyLink(e.namespace, e.key), h('span.dim', ` in ${e.namespace}`), others] : e.namespace || '–'),
  h('td.says', e.detail && h('span.dim', e.detail, e.reason && ': '), e.reason || (!e.detail && '–')));

export default async function audit(parts, query) {
  const filter = Object.fromEntries(['namespace', 'key', 'action'].map((name) => [name, query.get(name) ?? '']));
  const rows = h('tbody');
  let last;
  let others;
  const add = (entries) => {
    for (const e of entries) {
      if (alike(last, e)) {
        others.add(e.key);
      } else {
        [last, others] = [e, fold(e.namespace)];
        rows.append(row(e, others));
      }
    }
  };
  const page = async (cursor) => {
    const { entries, nextCursor } = await read('audit', { ...filter, order: 'newest', limit: 1000, cursor });
    add(entries);
    return nextCursor;
  };
  const next = await page();
  const search = (e) => {
    e.preventDefault();
    location.hash = to('audit', [], Object.fromEntries(new FormData(e.target)));
  };
  const none = Object.values(filter).some(Boolean) ? 'No entries match.' : 'The audit trail is empty.';
  return {
    title: 'Audit',
    note: 'Who released, resolved, cancelled or configured what, newest first.',
    body: h('div.stack',
      h('form.tools', { onsubmit: search }, entry('Namespace', 'namespace', filter.namespace), entry('Key', 'key', filter.key),
        entry('Action', 'action', filter.action), h('button', { type: 'submit' }, 'Show')),
      h('section.card',
        last ? table('Audit trail, newest first', ['Time', 'Actor', 'Action', 'Target', 'Reason'], rows, '.folds') : h('p.dim', none),
        more(next, page))),
  };
}
