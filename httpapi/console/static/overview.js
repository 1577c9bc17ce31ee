// The first page: uncertain keys, the nodes, and the activity.

import { local, me, proxy, space } from './api.js';
import { age, count, h, now, plural, refresh, table } from './dom.js';
import { archiveReach, nodeTable, warningCard } from './nodes.js';
import { command, dot } from './parts.js';
import { forPerson, holds, namespaces, picture, redrivable, takeover, uncertain } from './watch.js';
import { quoted, sentence, statuses, to, tone } from './words.js';

const sum = (numbers = []) => numbers.reduce((a, b) => a + b, 0);
const total = (n) => sum(statuses.map((status) => n[status]));

const steps = 60;
const high = 32;
const stacked = ['granted', 'duplicates', 'conflicts']; // from the bottom up

// bars draws the last ten minutes.
function bars(activity) {
  const series = stacked.map((name) => activity[name]);
  const top = Math.max(1, ...series[0].map((_, i) => sum(series.map((s) => s[i]))));
  const ground = Array(steps).fill(high);
  const bar = (n, i) => {
    if (!n) return '';
    const size = Math.max(1, (n / top) * (high - 1));
    ground[i] -= size;
    return `M${i * 4} ${ground[i].toFixed(1)}h3v${size.toFixed(1)}h-3z`;
  };
  const says = stacked.map((name, j) => `${count(sum(series[j]))} ${name}`).join(', ');
  return h('svg.bars', { viewBox: `0 0 ${steps * 4} ${high}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `In ten minutes: ${says}` },
    h('title', says), h('path.rest', { d: `M0 ${high - 0.5}h${steps * 4}v.5h-${steps * 4}z` }),
    series.map((s, j) => h(`path.bar${j}`, { d: s.map(bar).join('') })));
}

// rate is the average per second over the last half minute.
function rate(series = []) {
  const last = series.slice(-4, -1); // the newest step is incomplete
  const r = sum(last) / Math.max(1, last.length) / (picture.activity?.stepSeconds ?? 10);
  if (r === 0) return '–';
  if (r < 0.1) return '< 0.1';
  return r < 10 ? r.toFixed(1) : count(r);
}

const share = (part) => h('svg', { 'aria-hidden': 'true', height: 8 },
  h('rect.rest', { width: '100%', height: 8, rx: 4 }), h('rect.bar2', { width: `${Math.max(1, part * 100)}%`, height: 8, rx: 4 }));

const mostHolds = 5;

function held() {
  const all = holds();
  if (!all.length) return '';
  const name = quoted(all[0].namespace);
  return h('section.card.wants', h('h2', 'Held namespaces'),
    h('ul.plain', all.slice(0, mostHolds).map((hold) => h('li', h('a', { href: to('keys', [hold.namespace]) }, hold.namespace),
      h('span.dim', ' held for ', age(hold.since, 'since'), hold.reason && `: ${hold.reason}`))),
    all.length > mostHolds && h('li.dim', `and ${count(all.length - mostHolds)} more`)),
    h('p.more', 'A held namespace replays the outcomes that it knows, and refuses other keys, which may have run already.'),
    h('p', 'First import every key that ran without this cluster’s knowledge: ',
      h('code', `onced import -n ${name} --from FILE`)),
    h('p', 'Only then open the namespace, because a key that you have missed can run twice: ', h('code', `onced ns open ${name} --reason WHY`)));
}

const others = (n, says) => n > 0 && h('p.more', h('a', { href: '#/uncertain' }, plural(n, uncertain() ? 'more key' : 'uncertain key')), says);
const retries = () => [
  others(redrivable(), ' can be settled by a retry, if one comes in time.'),
  others(takeover(), ' will be taken over by the next caller, which runs the work again.'),
];

function waiting(oldest) {
  const left = uncertain();
  const most = namespaces().filter(([, n]) => forPerson(n)).sort((a, b) => forPerson(b[1]) - forPerson(a[1]));
  if (!left) {
    return h('section.card', h('h2', 'Needs an operator'),
      h('div.calm', h('b.huge', '0'), h('p', redrivable() + takeover() ? `No key needs an operator${redrivable() ? ' yet' : ''}.` : 'No key is uncertain.')),
      retries());
  }
  const says = `${left === 1 ? 'key is' : 'keys are'} uncertain: the work may or may not have run. By default, retries are refused until you give a verdict.`;
  return h('section.card.wants',
    h('h2', 'Needs an operator', oldest && !redrivable() && !takeover() && h('small', 'longest wait ', age(oldest, 'since'))),
    h('div.calm', h('b.huge', count(left)), h('p', says)),
    h('ul.shares',
      most.slice(0, 4).map(([name, n]) => h('li', h('a', { href: to('uncertain', [], { namespace: name }) }, name),
        share(forPerson(n) / forPerson(most[0][1])), h('span.num', count(forPerson(n))))),
      most.length > 4 && h('li.dim', `and ${plural(most.length - 4, 'more namespace')}`)),
    h('a.button.main', { href: '#/uncertain' }, left === 1 ? 'Review it' : 'Review them'), retries());
}

const nodes = () => h('section.card',
  h('h2', h('a', { href: '#/nodes' }, 'Nodes'), picture.cluster && h('small', `Raft term ${count(picture.cluster.term)}`)), nodeTable(false),
  archiveReach() && h('p.more', archiveReach()));

// With many namespaces, those that need attention come first, then the busiest.
const listed = 25;
function chosen() {
  const all = namespaces().filter(([name, n]) => name !== 'default' || total(n));
  if (all.length <= listed) return all;
  const busy = new Map(all.map(([name]) => [name, sum(picture.activity?.namespaces[name]?.granted)]));
  return all.sort(([a, x], [b, y]) => y.uncertain - x.uncertain || busy.get(b) - busy.get(a)).slice(0, listed);
}

const legend = (name, i) => h('span.legend',
  h('svg.key', { viewBox: '0 0 8 8', 'aria-hidden': 'true' }, h(`rect.bar${i}`, { width: 8, height: 8, rx: 2 })), name);
const number = (n, kind = '') => h(`td.num${kind}`, n ? count(n) : '–');

function spaceRow([name, n]) {
  const activity = picture.activity?.namespaces[name];
  const conflicts = rate(activity?.conflicts);
  return h('tr',
    h('td', h('a.row', { href: to('keys', [name]) }, name)),
    h('td.chart', activity && bars(activity)),
    h('td.num.wide', rate(activity?.granted)),
    h('td.num.wide', rate(activity?.duplicates)),
    h(`td.num.wide${conflicts === '–' ? '' : '.hot'}`, conflicts),
    number(n.pending, '.wide'), number(n.uncertain, forPerson(n) ? '.hot' : ''), number(n.committed + n.failed, '.wide'));
}

function spaces() {
  const all = namespaces().length;
  return h('section.card', h('h2', h('a', { href: '#/keys' }, 'Namespaces'), h('small', stacked.map(legend))),
    table('Namespaces', [
      'Namespace', 'Last ten minutes', ['Granted/s', 'num wide'], ['Duplicates/s', 'num wide'], ['Conflicts/s', 'num wide'],
      ['In flight', 'num wide'], ['Uncertain', 'num'], ['Settled', 'num wide'],
    ], chosen().map(spaceRow)),
    all > listed && h('p.more', h('a', { href: '#/keys' }, `All ${count(all)} namespaces`)));
}

// Not notable: the bars show them.
const usual = ['granted', 'duplicate', 'committed', 'released'];

function lately() {
  const events = (picture.activity?.events ?? []).filter((e) => !usual.includes(e.kind)).slice(0, 8);
  return h('section.card', h('h2', 'Recent events', h('small', h('a', { href: '#/live' }, 'watch live'))),
    events.length ? h('ol.log', events.map((e) => h('li', dot(tone(e)), age(e.time), h('span', sentence(e)))))
      : h('p.dim', 'No leader changes and no new uncertain keys.'));
}

function empty() {
  const name = me.namespaces.includes('*') ? 'default' : me.namespaces[0];
  // onced console serves only its browser, so curl must go to a node.
  const node = proxy && picture.cluster?.nodes.find((n) => n.id === picture.node)?.httpAddress;
  const base = new URL(`v1/${space(name)}`, node || location.href.split('#')[0]);
  const curl = ['curl -sS', "-H 'Content-Type: application/json'"];
  if (me.credentials) curl.push(`${base.protocol === 'https:' ? '--cacert "$ONCED_CA_FILE" ' : ''}-H "Authorization: Bearer $ONCED_TOKEN"`);
  const lines = [
    `call() { ${curl.join(' ')} ${quoted(`${base}/`)}"$1" -d "$2"; }`,
    `token=$(call reserve '{"key":"order-0001","request":{"amount":10}}' | sed -n 's/.*"token":"\\([0-9]*\\)".*/\\1/p')`,
    `call commit '{"key":"order-0001","token":"'"$token"'","response":{"charged":10}}'`,
  ];
  return h('section.card', h('h2', 'No key yet'),
    h('p', 'These commands reserve a first key, and commit it with a response. The key appears here within seconds.'),
    command(lines.join('\n')), me.credentials && h('p.dim', 'To set the variables, source onced-cluster/admin/env.sh, which onced init wrote.'));
}

export default async function overview() {
  const page = h('div.stack');
  let oldest = '';
  let asked = 0;
  let cards = '';
  const draw = () => {
    const warned = warningCard();
    const shown = `${holds().length > 0} ${Boolean(warned)}`;
    if (shown !== cards) page.replaceChildren(); // refresh would not give the next card its listeners
    cards = shown;
    if (!picture.stats) refresh(page, h('section.card', h('p.dim', 'No data yet.')), nodes());
    else if (namespaces().some(([, n]) => total(n))) refresh(page, held(), warned, h('div.pair', waiting(uncertain() && oldest), nodes()), spaces(), lately());
    else refresh(page, warned, held() || empty(), nodes(), lately());
  };
  // The oldest key changes rarely, so it is seldom read.
  const ask = async () => {
    if (!uncertain() || now() - asked < 15000) return;
    asked = now();
    try {
      oldest = (await local('uncertain', { limit: 1 })).oldest;
      draw();
    } catch { /* the page is right without it */ }
  };
  draw();
  await ask();
  return {
    title: 'Overview',
    front: true,
    body: page,
    changed() {
      draw();
      ask();
    },
  };
}
