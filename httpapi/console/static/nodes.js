// The nodes, and which of them can be stopped.

import { me } from './api.js';
import { count, h, plural, refresh, span, table } from './dom.js';
import { facts } from './parts.js';
import { picture, warnings } from './watch.js';
import { tag } from './words.js';

const alive = (n) => ['leader', 'follower', 'learner', 'candidate'].includes(n.role);
const heard = (n) => {
  if (n.lastContactMs < 0) return '–';
  return n.lastContactMs < 2000 ? 'now' : `${span(n.lastContactMs)} ago`;
};
const clock = (n) => (alive(n) ? `${n.clockOffsetMs > 0 ? '+' : ''}${n.clockOffsetMs} ms`.replace('-', '−') : '–');

// stopping is the node's own check before a stop. A node of 0.2.0 does not tell.
function stopping(n) {
  if (n.role === 'unreachable') return 'does not answer';
  if (n.safeToStop === undefined) return '–';
  return n.safeToStop ? 'yes' : 'no: writes would stop';
}

const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

// warningCard lists each warning with its cause and its remedy.
export function warningCard() {
  const all = warnings((w) => `${w.kind} ${w.detail} ${w.remedy}`);
  if (!all.length) return '';
  return h('section.card.warnings', h('h2', 'Warnings'),
    h('ul.plain', all.map((w) => h('li', h('b', capital(w.title)), h('p.dim', `Cause: ${w.detail}.`), h('p', `To do: ${w.remedy}.`)))));
}

export function nodeTable(all) {
  if (!picture.cluster) return h('p.dim', 'No data yet.');
  const more = (columns) => (all ? columns : []);
  return table('Nodes', [
    'Node', 'Role', ['Behind', 'num'], ['Last contact', 'num'], ['Clock', all ? 'num' : 'num wide'],
    ...more([['Safe to stop', 'wide'], ['Version', 'wide'], ['Address', 'wide']]),
  ], picture.cluster.nodes.map((n) => h('tr',
    h('td', h('b', n.id), n.id === picture.node && h('span.dim.wide', ' this one')),
    h('td', tag(n.role), n.drained && h('span.dim', ' drained'), n.detail && h('span.dim', ` ${n.detail}`)),
    h('td.num', { title: 'log entries' }, n.lag < 0 ? '–' : count(n.lag)),
    h('td.num', heard(n)),
    h(all ? 'td.num' : 'td.num.wide', clock(n)),
    more([h('td.wide', stopping(n)), h('td.wide', n.version || '–'), h('td.mono.wide', n.httpAddress || '–')]))));
}

// encryption names the current key, and the older ones that responses still need.
function encryption({ currentKey, keys }) {
  if (!currentKey) return 'off: responses are stored in clear';
  const older = keys.filter((k) => k.id !== currentKey && k.neededUntil).map((k) => `; key ${k.id} is needed until ${k.neededUntil}`);
  return `on, with key ${currentKey}${older.join('')}`;
}

export default async function nodes() {
  const page = h('div.stack');
  const draw = () => {
    const c = picture.cluster;
    if (!c) return refresh(page, nodeTable(true));
    const { voters, reachable, needed } = c.quorum;
    return refresh(page,
      h('p.lead', `${reachable} of ${plural(voters, 'voter')} answer, and ${needed} must for anything to be recorded.`,
        ' Before you stop a node, drain it: its callers and its leadership go elsewhere first.'),
      h('section.card', nodeTable(true)), warningCard(),
      h('section.card', h('h2', 'Cluster'), facts([
        ['Cluster', c.clusterId],
        ['Term', count(c.term)],
        ['Log index', picture.stats && count(picture.stats.appliedIndex)],
        ['Feature level', c.upgrade && `${c.upgrade.active}${c.upgrade.detail ? `: ${c.upgrade.detail}` : ''}`],
        ['Encryption', c.encryption && encryption(c.encryption)],
        ['You are', me.credentials ? `${me.name}, ${me.role}` : 'not asked for a token: this cluster has no credentials'],
      ])));
  };
  draw();
  return { title: 'Nodes', body: page, changed: draw };
}
