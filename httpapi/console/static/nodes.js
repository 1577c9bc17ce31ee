// The nodes, and which of them can be stopped.

import { me } from './api.js';
import { at, count, h, refresh, span, table } from './dom.js';
import { facts } from './parts.js';
import { picture, warnings } from './watch.js';
import { tag } from './words.js';

const tolerableLagMs = 5000; // segments are written once a second

const alive = (n) => ['leader', 'follower', 'learner', 'candidate'].includes(n.role);
const heard = (n) => {
  if (n.lastContactMs < 0) return '–';
  return n.lastContactMs < 2000 ? 'now' : `${span(n.lastContactMs)} ago`;
};
const clock = (n) => (alive(n) ? `${n.clockOffsetMs > 0 ? '+' : ''}${n.clockOffsetMs} ms`.replace('-', '−') : '–');

// stopping is the node's own check before a stop.
function stopping(n) {
  if (n.role === 'unreachable') return 'does not respond';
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

// archiveReach says up to when a restore would reach, by the node that has archived the most.
export function archiveReach() {
  const all = (picture.cluster?.nodes ?? []).map((n) => n.archive).filter(Boolean);
  if (!all.length) return '';
  const [best] = all.sort((a, b) => b.index - a.index || a.lagMs - b.lagMs);
  if (!best.index) return h('span.hot', 'The archive cannot be restored yet: its first full copy (base) is not complete.');
  const reach = `The archive can restore the cluster up to ${at(best.time)}`;
  if (best.lagMs < tolerableLagMs) return `${reach}.`;
  return h('span.hot', `${reach}. A restore would lose the last ${span(best.lagMs)}.`);
}

// archived is the state of one node's part of the archive.
function archived({ archive }) {
  if (!archive) return '–';
  if (archive.error) return h('span.hot', { title: archive.error }, 'fails');
  if (!archive.index) return h('span.hot', 'no base yet');
  return archive.lagMs < tolerableLagMs ? 'up to date' : h('span.hot', `${span(archive.lagMs)} behind`);
}

export function nodeTable(all) {
  if (!picture.cluster) return h('p.dim', 'No data yet.');
  const archives = all && picture.cluster.nodes.some((n) => n.archive);
  const more = (columns) => (all ? columns : []);
  return table('Nodes', [
    'Node', 'Role', ['Entries behind', 'num'], ['Last contact', 'num'], ['Clock offset', all ? 'num' : 'num wide'],
    ...(archives ? [['Archive', 'wide']] : []),
    ...more([['Safe to stop', 'wide'], ['Version', 'wide'], ['Address', 'wide']]),
  ], picture.cluster.nodes.map((n) => h('tr',
    h('td', h('b', n.id), n.id === picture.node && h('span.dim.wide', ' this node')),
    h('td', tag(n.role), n.drained && !n.detail?.startsWith('drained') && h('span.dim', ' drained'),
      n.avoidsLeading && h('span.dim', n.detail ? ' avoids leading,' : ' avoids leading'), n.detail && h('span.dim', ` ${n.detail}`)),
    h('td.num', { title: 'log entries' }, n.lag < 0 ? '–' : count(n.lag)),
    h('td.num', heard(n)),
    h(all ? 'td.num' : 'td.num.wide', clock(n)),
    archives && h('td.wide', archived(n)),
    more([h('td.wide', stopping(n)), h('td.wide', n.version || '–'), h('td.mono.wide', n.httpAddress || '–')]))));
}

// encryption names the current key, and the older ones that responses still need.
function encryption({ currentKey, keys }) {
  if (!currentKey) return 'off: responses are stored unencrypted';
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
      h('p.lead', `Voting nodes available: ${reachable} of ${voters}. Every write needs ${needed}.`,
        ' Before you stop a node for maintenance, run ', h('code', 'onced node drain NODE'),
        ', which moves its callers and its leadership to the other nodes.'),
      h('section.card', nodeTable(true)), warningCard(),
      h('section.card', h('h2', 'Cluster'), facts([
        ['Cluster id', c.clusterId],
        ['Raft term', count(c.term)],
        ['Log index', picture.stats && count(picture.stats.appliedIndex)],
        ['Feature level', c.upgrade && `${c.upgrade.active}${c.upgrade.detail ? `: ${c.upgrade.detail}` : ''}`],
        ['Encryption', c.encryption && encryption(c.encryption)],
        ['Archive', archiveReach()],
        ['Signed in as', me.credentials ? `${me.name}, ${me.role}` : 'nobody: this cluster requires no API token'],
      ])));
  };
  draw();
  return { title: 'Nodes', body: page, changed: draw };
}
