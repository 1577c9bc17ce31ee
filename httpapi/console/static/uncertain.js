// Uncertain keys of all namespaces, oldest first.

import { may, news, read } from './api.js';
import { age, clock, count, h, now, plural, put, table } from './dom.js';
import { exportButton } from './export.js';
import { chip, choice, entry, more, problem, reread } from './parts.js';
import { settleTogether } from './together.js';
import { allUncertain, namespaces, uncertain as forPeople } from './watch.js';
import { rowLink, to } from './words.js';

let sheet; // the form; it survives when the page is redrawn

const counted = () => `${allUncertain()} ${forPeople()}`;

const atOnce = 200;
const mostGroups = 12;
const mostGrouped = 10_000; // keys that a node counts
const waits = [['', 'any time'], ['10m', '10 minutes'], ['1h', 'an hour'], ['24h', 'a day']];

const withUncertainKeys = () => namespaces().filter(([, n]) => n.uncertain > 0).map(([name]) => name);
const idOf = (r) => `${r.namespace}/${r.key}`;

// A selection has the selected keys as they were then, by id. Keys that became uncertain later are not in it,
// because nobody has looked at them. It outlasts a visit to another page. Each filter gets a new one, so that
// a tick on the former page, which stays in view while the next one loads, cannot select a hidden key.
let latest = null;
const groupName = (g) => JSON.stringify([g.namespace, g.pattern, g.holder, g.count, g.newest]);
news.addEventListener('stranger', () => { latest = null; });

function selectionUnder(filter) {
  const under = JSON.stringify(filter);
  if (latest?.under !== under) latest = { under, selection: new Map(), idsByGroup: new Map() }; // of the groups that have been read
  return latest;
}

// readAll reads the keys that a filter selects, oldest first, up to those that became uncertain at newest.
async function readAll(filter, newest) {
  const all = [];
  let cursor;
  do {
    const page = await read('uncertain', { ...filter, limit: 1000, cursor });
    const early = page.records.filter((r) => r.uncertainSince <= newest);
    all.push(...early);
    cursor = (early.length || !page.records.length) && page.nextCursor;
  } while (cursor);
  return all;
}

// restoreSelection keeps the selected keys that have not changed.
async function restoreSelection(filter, { selection, idsByGroup }) {
  if (!selection.size) return idsByGroup.clear();
  const earlier = [...selection];
  const newest = earlier.map(([, r]) => r.uncertainSince).sort().at(-1);
  const current = new Map((await readAll(filter, newest)).map((r) => [idOf(r), r]));
  for (const [id, r] of earlier) {
    if (current.get(id)?.token !== r.token || current.get(id).version !== r.version) selection.delete(id);
  }
}

// groupFilter selects exactly the keys of a group. To the node, an empty filter means any. Only an operator sees holders.
const groupFilter = ({ namespace, pattern, holder }, filter) => ({
  ...filter, namespace, pattern, holder, without: [!pattern && 'operation', !holder && may('operator') && 'holder'].filter(Boolean).join(),
});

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

function groupRow(group, filter, onchange) {
  const { namespace, pattern, holder, count: n, oldest } = group;
  const name = pattern || 'no operation';
  return h('tr',
    check(`Select all ${count(n)} of ${name} in ${namespace}${holder ? ` by ${holder}` : ''}`, { onchange }),
    h('td', h('a.row', { href: to('uncertain', [], groupFilter(group, filter)) }, name), holder && h('div.dim.narrow', holder)),
    h('td.name', namespace), h('td.wide', holder || '–'), h('td.wide', age(oldest, 'since')),
    h('td.num', count(n), group.redrivable && h('div.dim', `${count(group.redrivable)} can be retried`)));
}

const waitsFor = (r) => (r.redrivable ? ['a retry, until ', clock(r.redriveUntil)] : h('span.hot', 'an operator'));

const row = (r, select) => h('tr',
  check(`Select ${r.sentKey || r.key}`, { 'data-id': idOf(r), onchange: (e) => select([r], e.target.checked) }),
  h('td', rowLink(r), r.correlationId && h('div.dim.mono', r.correlationId), h('div.dim.narrow', r.namespace)),
  h('td', age(r.uncertainSince, 'since')), h('td', r.takeover ? 'the next caller' : waitsFor(r)), h('td.wide', r.namespace),
  h('td.wide.name', r.operation || '–', r.doubtReason && h('div.dim', r.doubtReason)), h('td.wide', r.holder || '–'), h('td.num.wide', count(r.attempt)));

export default async function uncertain(parts, query) {
  const filter = Object.fromEntries(['namespace', 'operation', 'pattern', 'holder', 'without', 'olderThan', 'search'].map((name) => [name, query.get(name) ?? '']));
  const readAt = new Date(now()).toISOString();
  const { selection, idsByGroup } = selectionUnder(filter);
  const [first] = await Promise.all([firstPage(filter), restoreSelection(filter, { selection, idsByGroup })]);
  const patterns = first.patterns ?? [];
  // The total is that of the namespaces. With other filters, the groups are counted.
  const narrow = Boolean(filter.operation || filter.pattern || filter.holder || filter.without || filter.olderThan || filter.search);
  const total = narrow ? first.grouped : first.total;
  // A node lists only the largest groups, and groups only the oldest keys.
  const allGrouped = total < mostGrouped && patterns.reduce((sum, g) => sum + g.count, 0) === total;
  const newest = allGrouped ? patterns.map((g) => g.newest).sort().at(-1) : readAt;
  const waiting = !first.records.every((r) => r.takeover) || first.nextCursor && forPeople() > 0;

  const tray = h('div.tray', { role: 'region', 'aria-label': 'Selected keys', hidden: true });
  const groups = h('section.card.groups');
  const rows = h('tbody');
  const shown = h('small');
  const faults = h('div');
  const exported = h('div');

  const exports = exportButton(filter, () => new Set(selection.keys()), exported);

  let pendingReads = 0; // of selectAll; until they end, the selection is not what the operator has chosen

  const drawSelection = () => {
    const { size } = selection;
    const whole = size >= total && size > 0;
    const busy = pendingReads > 0;
    for (const box of rows.querySelectorAll('input')) Object.assign(box, { checked: selection.has(box.dataset.id), disabled: busy });
    tray.inert = exports.inert = busy;
    groups.querySelectorAll('input').forEach((box, i) => {
      if (box.disabled) return; // its keys are being read
      const ids = idsByGroup.get(groupName(patterns[i])) ?? [];
      const n = ids.filter((id) => selection.has(id)).length;
      box.checked = whole || n > 0 && n === ids.length;
      box.indeterminate = n > 0 && !box.checked;
    });
    exports.textContent = size ? 'Export selection' : 'Export as CSV';
    tray.hidden = !size;
    put(tray, h('b', { role: 'status' }, `${plural(size, 'key')} selected`),
      h('button', { type: 'button', onclick: () => { sheet = settleTogether([...selection.values()], reload); } }, 'Resolve them together'),
      h('button.quiet', { type: 'button', onclick: () => select([...selection.values()], false) }, 'Clear'));
  };
  const select = (records, on) => {
    for (const r of records) {
      if (!on) selection.delete(idOf(r));
      else if (!selection.has(idOf(r))) selection.set(idOf(r), r);
    }
    drawSelection();
  };
  // selectAll selects or deselects what was counted when the page was read, as far as it is still uncertain.
  const selectAll = async (control, on, of, until, group) => {
    put(faults);
    control.disabled = true;
    pendingReads += 1;
    drawSelection();
    let records = [];
    try {
      records = (await readAll(of, until)).slice(0, group?.count);
      if (group) idsByGroup.set(groupName(group), records.map(idOf));
    } catch (e) {
      put(faults, problem(e));
    }
    control.disabled = false;
    pendingReads -= 1;
    if (page.isConnected) select(records, on);
  };
  const toggle = (g) => ({ target }) => selectAll(target, target.checked, groupFilter(g, filter), g.newest, g);

  const add = (page) => {
    rows.append(...page.records.map((r) => row(r, select)));
    shown.textContent = `${count(rows.children.length)} of ${count(total)} shown`;
    drawSelection();
    return page.nextCursor;
  };

  if (total > 1 && patterns.length) {
    const groupRows = (some) => some.map((g) => groupRow(g, filter, toggle(g)));
    const body = h('tbody', groupRows(patterns.slice(0, mostGroups)));
    const smaller = patterns.slice(mostGroups);
    const unfold = ({ target }) => {
      body.append(...groupRows(smaller));
      target.remove();
      drawSelection();
    };
    put(groups,
      h('h2', 'Groups', h('small', first.total > mostGrouped ? `among the oldest ${count(mostGrouped)}` : 'by operation and holder')),
      table('Groups', [...column(), 'Operation', 'Namespace', ['Holder', 'wide'], ['Longest wait', 'wide'], ['Keys', 'num']], body),
      smaller.length > 0 && h('button', { type: 'button', onclick: unfold }, `Show ${plural(smaller.length, 'smaller group')}`));
  }
  const list = () => h('section.card', h('h2', 'Oldest first', shown),
    table('Uncertain keys, oldest first', [
      ...column(), 'Key and request id', 'Uncertain for', 'Waits for', ['Namespace', 'wide'], ['Operation', 'wide'], ['Holder', 'wide'], ['Attempt', 'num wide'],
    ], rows),
    more(add(first), async (cursor) => add(await read('uncertain', { ...filter, limit: atOnce, cursor }))));
  const none = () => h('section.card', h('p', narrow || filter.namespace
    ? `No uncertain keys match. Without the filters, there are ${count(allUncertain())}.${filter.search && ' This filter needs the whole key or request id.'}`
    : 'No key is uncertain.'));

  const reload = () => reread(page);
  const seen = counted();
  const stale = h('button.box.run', { type: 'button', hidden: true, onclick: reload }, 'The number of uncertain keys has changed. Reload');
  const go = (change) => { location.hash = to('uncertain', [], { ...filter, ...change }); };
  const search = (e) => {
    e.preventDefault();
    go({ search: e.target.elements.search.value });
  };
  const names = [...new Set([...withUncertainKeys(), ...first.namespaces.map((n) => n.name), filter.namespace])].filter(Boolean).sort();
  const page = h('div.stack', stale,
    h('div.tools',
      choice('Namespace', filter.namespace, [['', 'all'], ...names], (namespace) => go({ namespace })),
      choice('Uncertain for at least', filter.olderThan, waits, (olderThan) => go({ olderThan })),
      h('form', { onsubmit: search }, entry('Key as sent, or request id', 'search', filter.search)),
      ['operation', 'pattern', 'holder', 'without'].map((name) => chip(name, filter[name], () => go({ [name]: '' }))),
      total > 0 && may('operator') && [
        h('button.all', { type: 'button', onclick: (e) => selectAll(e.target, true, filter, newest) }, 'Select all'), exports,
      ]),
    faults, exported, total ? [groups, list(), tray] : none());
  drawSelection();
  return {
    title: total ? plural(total, 'uncertain key') : 'Uncertain',
    note: total > 0 && h('p.lead', 'The oldest has been uncertain for ', age(first.records[0]?.uncertainSince, 'since'),
      '. The work of an uncertain key may or may not have run. ',
      first.redrivable && `Retries can settle ${count(first.redrivable)} of these keys, if they come in time. `,
      !waiting && 'These keys need no operator: the next caller of each takes it over, and runs the work.',
      waiting && first.redrivable !== total && [first.redrivable ? 'For the others, check' : 'Check',
        ' where the effect would show, such as a bank statement. Then open the key, and record what you found.']),
    body: page,
    changed() {
      stale.hidden = !tray.hidden || counted() === seen;
      sheet?.changed();
    },
  };
}
