// Uncertain keys of all namespaces, oldest first.

import { may, read } from './api.js';
import { age, clock, count, h, plural, put, table } from './dom.js';
import { exportButton } from './export.js';
import { chip, choice, entry, more, problem, reread } from './parts.js';
import { settleTogether } from './together.js';
import { redrivable, uncertain as forPeople } from './watch.js';
import { to } from './words.js';

let sheet; // the form; it survives when the page is redrawn

const counted = () => `${forPeople()} ${redrivable()}`;

const atOnce = 200;
const mostGroups = 12;
const mostGrouped = 10_000; // keys that a node counts
const waits = [['', 'any time'], ['10m', '10 minutes'], ['1h', 'an hour'], ['24h', 'a day']];

// selection has the selected keys as they were then. Keys that became uncertain later are
// not in it, because nobody has looked at them.
class Selection {
  #records = new Map();

  constructor(changed) {
    this.changed = changed;
  }

  static id = (r) => `${r.namespace}/${r.key}`;

  has = (id) => this.#records.has(id);

  get list() {
    return [...this.#records.values()];
  }

  put(records, on) {
    for (const r of records) {
      if (on) this.#records.set(Selection.id(r), r);
      else this.#records.delete(Selection.id(r));
    }
    this.changed();
  }

  clear() {
    this.#records.clear();
    this.changed();
  }
}

// everyOne reads the keys that a group has counted, as far as they are still uncertain.
async function everyOne(group, filter) {
  const { namespace, pattern, holder = '' } = group;
  // To the node, an empty filter means any.
  const isCounted = (r) => (pattern || !r.operation) && (r.holder ?? '') === holder && r.uncertainSince <= group.newest;
  const all = [];
  let cursor;
  do {
    const page = await read('uncertain', { ...filter, namespace, pattern, holder, limit: 1000, cursor });
    all.push(...page.records.filter(isCounted));
    cursor = page.nextCursor;
  } while (cursor && all.length < group.count);
  return all.slice(0, group.count);
}

// firstPage reads on until it has a record: a node looks at only 10,000 for each page.
async function firstPage(filter) {
  const first = await read('uncertain', { ...filter, limit: atOnce });
  while (!first.records.length && first.nextCursor) {
    const next = await read('uncertain', { ...filter, limit: atOnce, cursor: first.nextCursor });
    Object.assign(first, { records: next.records, nextCursor: next.nextCursor, grouped: next.records.length });
  }
  return first;
}

const column = () => (may('operator') ? [[h('span.sr', 'Select'), 'check']] : []);
const check = (name, attributes) => may('operator') && h('td.check', h('input', { type: 'checkbox', 'aria-label': name, ...attributes }));

function groupRow(group, filter, selection, faults) {
  const { namespace, pattern, holder, count: n, oldest } = group;
  const name = pattern || 'no operation';
  const change = async ({ target }) => {
    put(faults);
    target.disabled = true;
    try {
      if (target.checked) group.records = await everyOne(group, filter);
      target.disabled = false;
      selection.put(group.records ?? [], target.checked);
    } catch (e) {
      target.checked = false;
      put(faults, problem(e));
    }
    target.disabled = false;
  };
  return h('tr',
    check(`Select all ${count(n)} of ${name} in ${namespace}${holder ? ` by ${holder}` : ''}`, { onchange: change }),
    h('td', h('a.row', { href: to('uncertain', [], { ...filter, namespace, pattern, holder }) }, name)),
    h('td', namespace), h('td.wide', holder || '–'), h('td.wide', age(oldest, 'since')),
    h('td.num', count(n), group.redrivable && h('div.dim', `${count(group.redrivable)} can be retried`)));
}

const waitsFor = (r) => (r.redrivable ? ['a retry, until ', clock(r.redriveUntil)] : h('span.hot', 'an operator'));

const row = (r, selection) => h('tr',
  check(`Select ${r.sentKey || r.key}`, {
    'data-id': Selection.id(r), checked: selection.has(Selection.id(r)), onchange: (e) => selection.put([r], e.target.checked),
  }),
  h('td', h('a.row.mono', { href: to('key', [r.namespace, r.key]), title: r.sentKey && `Stored as ${r.key}` }, r.sentKey || r.key),
    r.correlationId && h('div.dim.mono', r.correlationId)),
  h('td', age(r.uncertainSince, 'since')), h('td', r.takeover ? 'the next caller' : waitsFor(r)), h('td.wide', r.namespace),
  h('td.wide', r.operation || '–', r.doubtReason && h('div.dim', r.doubtReason)), h('td.wide', r.holder || '–'), h('td.num.wide', count(r.attempt)));

export default async function uncertain(parts, query) {
  const filter = Object.fromEntries(['namespace', 'operation', 'pattern', 'holder', 'olderThan', 'search'].map((name) => [name, query.get(name) ?? '']));
  const first = await firstPage(filter);
  const patterns = first.patterns ?? [];
  // The total is that of the namespaces. With other filters, the groups are counted.
  const narrow = Boolean(filter.operation || filter.pattern || filter.holder || filter.olderThan || filter.search);
  const total = narrow ? first.grouped : first.total;

  const tray = h('div.tray', { role: 'region', 'aria-label': 'Selected keys', hidden: true });
  const groups = h('section.card.groups');
  const rows = h('tbody');
  const shown = h('small');
  const faults = h('div');
  const exported = h('div');

  const selection = new Selection(() => {
    const { list } = selection;
    for (const box of rows.querySelectorAll('input')) box.checked = selection.has(box.dataset.id);
    groups.querySelectorAll('input').forEach((box, i) => {
      if (box.disabled && list.length) return; // its keys are being read
      const { records = [] } = patterns[i];
      const n = records.filter((r) => selection.has(Selection.id(r))).length;
      box.checked = n > 0 && n === records.length;
      box.indeterminate = n > 0 && !box.checked;
    });
    tray.hidden = !list.length;
    put(tray, h('b', { role: 'status' }, `${plural(list.length, 'key')} selected`),
      h('button', { type: 'button', onclick: () => { sheet = settleTogether(list, reload); } }, 'Resolve them together'),
      h('button.quiet', { type: 'button', onclick: () => selection.clear() }, 'Clear'));
  });

  const add = (page) => {
    rows.append(...page.records.map((r) => row(r, selection)));
    shown.textContent = `${count(rows.children.length)} of ${count(total)} shown`;
    return page.nextCursor;
  };

  if (total > 1 && patterns.length) {
    const left = patterns.length - mostGroups;
    put(groups,
      h('h2', 'Groups', h('small', first.total > mostGrouped ? `among the oldest ${count(mostGrouped)}` : 'by operation and holder')),
      table('Groups', [...column(), 'Operation', 'Namespace', ['Holder', 'wide'], ['Longest wait', 'wide'], ['Keys', 'num']],
        patterns.slice(0, mostGroups).map((g) => groupRow(g, filter, selection, faults))),
      left > 0 && h('p.dim', `and ${plural(left, 'smaller group')}`));
  }
  const list = () => h('section.card', h('h2', 'Oldest first', shown),
    table('Uncertain keys, oldest first', [
      ...column(), 'Key and request id', 'Uncertain for', 'Waits for', ['Namespace', 'wide'], ['Operation', 'wide'], ['Holder', 'wide'], ['Attempt', 'num wide'],
    ], rows),
    more(add(first), async (cursor) => add(await read('uncertain', { ...filter, limit: atOnce, cursor }))));
  const none = () => h('section.card', h('p', narrow || filter.namespace
    ? `No uncertain keys match. Without the filters, there are ${count(forPeople() + redrivable())}.`
    : 'No key is uncertain.'));

  const reload = () => reread(page);
  const seen = counted();
  const stale = h('button.box.run', { type: 'button', hidden: true, onclick: reload }, 'The number of uncertain keys has changed. Reload');
  const go = (change) => { location.hash = to('uncertain', [], { ...filter, ...change }); };
  const search = (e) => {
    e.preventDefault();
    go({ search: e.target.elements.search.value });
  };
  const names = [...new Set([...first.namespaces.map((n) => n.name), filter.namespace])].filter(Boolean).sort();
  const page = h('div.stack', stale,
    h('div.tools',
      choice('Namespace', filter.namespace, [['', 'all'], ...names], (namespace) => go({ namespace })),
      choice('Uncertain for at least', filter.olderThan, waits, (olderThan) => go({ olderThan })),
      h('form', { onsubmit: search }, entry('Key as sent, or request id', 'search', filter.search)),
      ['operation', 'pattern', 'holder'].map((name) => chip(name, filter[name], () => go({ [name]: '' }))),
      total > 0 && may('operator') && exportButton(filter, exported)),
    faults, exported, total ? [groups, list(), tray] : none());
  return {
    title: total ? plural(total, 'uncertain key') : 'Uncertain',
    note: total > 0 && h('p.lead', 'The oldest has been uncertain for ', age(first.records[0]?.uncertainSince, 'since'),
      '. The work of an uncertain key may or may not have run. ',
      first.redrivable && `Retries can settle ${count(first.redrivable)} of these keys, if they come in time. `,
      first.redrivable !== total && [first.redrivable ? 'For the others, check' : 'Check',
        ' where the effect would show, such as a bank statement. Then open the key, and record what you found.']),
    body: page,
    changed() {
      stale.hidden = !tray.hidden || counted() === seen;
      sheet?.changed();
    },
  };
}
