// Events as they happen.

import { follow } from './api.js';
import { at, h, plural, put } from './dom.js';
import { chip, choice, dot, problem } from './parts.js';
import { namespaces, picture } from './watch.js';
import { clusterKinds, keyKinds, sentence, to, tone } from './words.js';

const kept = 300; // lines; there may be thousands per second, and nobody reads them all
const states = { open: 'Connected', lost: 'Connection lost. Reconnecting', refused: 'Refused' };

const clock = (t) => h('time', { datetime: t, title: at(t) }, new Date(t).toLocaleTimeString('en-GB'));
const missing = (n) => `${n ? plural(n, 'event is', 'events are') : 'Some events are'} missing here: they arrived faster than this page could read them`;
const row = (e) => (e.time ? h('li', dot(tone(e)), clock(e.time), h('span', sentence(e)))
  : h('li', dot('warn'), h('time', '…'), h('span', missing(e.missed))));

export default async function live(parts, query) {
  const filter = Object.fromEntries(['namespace', 'kind', 'key'].map((name) => [name, query.get(name) ?? '']));
  const wanted = (e) => Object.entries(filter).every(([name, value]) => !value || e[name] === value);
  // It starts with the notable events of the last minutes.
  const log = h('ol.log.live', { 'aria-label': 'Events, newest first' }, (picture.activity?.events ?? []).filter(wanted).map(row));
  const says = h('span.dim', { role: 'status' }, 'Connecting');
  const total = h('small');
  const faults = h('div');
  let waiting = []; // not drawn yet, or paused
  let paused = false;
  let seen = 0;

  const draw = () => {
    if (paused || !waiting.length) return;
    log.prepend(...waiting.reverse().map(row));
    waiting = [];
    while (log.children.length > kept) log.lastChild.remove();
  };
  const timer = setInterval(draw, 250);

  const end = new AbortController();
  follow(filter, (event) => {
    seen += 1;
    waiting.push(event);
    if (waiting.length > kept) waiting.shift();
  }, (state, e) => {
    says.textContent = states[state];
    put(faults, e && problem(e));
  }, end.signal);

  const pause = h('button', {
    type: 'button',
    'aria-pressed': 'false',
    onclick() {
      paused = !paused;
      pause.setAttribute('aria-pressed', paused);
      pause.textContent = paused ? 'Resume' : 'Pause';
      draw();
    },
  }, 'Pause');
  const go = (change) => { location.hash = to('live', [], { ...filter, ...change }); };
  const names = [...new Set([...namespaces().map(([name]) => name), filter.namespace])].filter(Boolean);
  const kinds = [...keyKinds, ...clusterKinds].map((kind) => [kind, kind.replace('_', ' ')]);
  return {
    title: 'Live',
    note: 'Events in real time.',
    body: h('div.stack',
      h('div.tools', choice('Namespace', filter.namespace, [['', 'all'], ...names], (namespace) => go({ namespace })),
        choice('Kind', filter.kind, [['', 'all'], ...kinds], (kind) => go({ kind })), chip('key', filter.key, () => go({ key: '' })), pause, says),
      h('section.card', h('h2', 'Newest first', total), faults, log)),
    changed() { total.textContent = seen ? plural(seen, 'event') : 'nothing new yet'; },
    left() {
      end.abort();
      clearInterval(timer);
    },
  };
}
