// The frame of the pages: the user, the cluster's state, and the open page.

import { forget, introduce, may, me, news, signedIn } from './api.js';
import { $, age, count, h, put, refresh } from './dom.js';
import { listen, theme } from './keyboard.js';
import { problem } from './parts.js';
import { health, picture, rest, uncertain, watch, writable } from './watch.js';
import { welcome } from './welcome.js';
import audit from './audit.js';
import find from './find.js';
import key from './key.js';
import keys from './keys.js';
import live from './live.js';
import nodes from './nodes.js';
import overview from './overview.js';
import waiting from './uncertain.js';

const pages = { '': overview, uncertain: waiting, keys, key, find, nodes, live, audit };
const bar = [
  ['', 'Overview', 'o'], ['uncertain', 'Uncertain', 'u'], ['keys', 'Keys', 'k'],
  ['nodes', 'Nodes', 'n'], ['live', 'Live', 'l'], ['audit', 'Audit', 'a'],
];
const offered = () => bar.filter(([page]) => page !== 'audit' || may('admin'));

let shown = null; // the page that is open
let alone = false; // no majority has confirmed what it shows
let reloadAt = 0; // when to load the page again, because it failed or is unconfirmed; 0: never
let turn = 0; // counts pages, so that a late answer for an old one is not drawn

const mark = (name, on) => document.body.classList.toggle(name, Boolean(on));
const stranger = () => document.body.classList.contains('stranger');

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function where() {
  const [path, query] = location.hash.replace(/^#\/?/, '').split('?');
  const [page, ...parts] = path.split('/').map(decoded);
  return { page, parts, query: new URLSearchParams(query) };
}

const moment = (t) => age(new Date(t).toISOString());

// state is the sentence about the cluster. Its age is not read out each second.
const state = ({ tone, says, means, at, others = [] }) => h(`div.health.${tone}`, h('i.dot', { 'aria-hidden': 'true' }),
  h('p', h('b', says), ' ', h('span', means, at > 0 && [h('span', { 'aria-live': 'off' }, moment(at)), '. '],
    others.length > 0 && ['Open another node: ', others.map(([id, address], i) => [i > 0 && ', ', h('a', { href: address }, id)])])));

function frame() {
  if (stranger()) return;
  const left = uncertain();
  const now = health();
  const { page } = where();
  const here = { key: 'keys', find: 'keys' }[page] ?? page;
  refresh($('health'), state(now));
  refresh($('nav'), offered().map(([name, text]) => h('a', { href: `#/${name}`, 'aria-current': here === name && 'page' },
    text, name === 'uncertain' && left > 0 && h('span.count', count(left)))));
  refresh($('foot'), h('span', picture.node && `Read from ${picture.node} `, picture.at > 0 && moment(picture.at)),
    h('span', h('kbd', '?'), ' keyboard'));
  const sign = now.tone === 'bad' ? '✕ ' : left > 0 && `(${count(left)}) `;
  document.title = `${sign || ''}${shown && !shown.front ? `${shown.title} · ` : ''}onced`;
  shown?.changed?.();
  const busy = document.querySelector('dialog[open], main :is(input, textarea, select):focus');
  if (reloadAt && reloadAt < Date.now() && !busy && (shown.failed ? !picture.gone : writable())) open(true);
}

const closeDialogs = () => document.querySelectorAll('dialog[open]').forEach((d) => d.close());

// open loads the page of the address. With quietly, it replaces the drawn page only by a better one, and
// leaves the focus where it is.
async function open(quietly = false) {
  const mine = ++turn;
  const { hash } = location;
  const { page, parts, query } = where();
  reloadAt = 0;
  mark('busy', !quietly);
  if ($('main').dataset.page !== hash) closeDialogs(); // another page, not the same one again
  let next;
  alone = false;
  try {
    next = await (Object.hasOwn(pages, page) ? pages[page] : overview)(parts, query);
  } catch (e) {
    const gone = e.status === 404;
    const failed = e.status === 0 || e.status === 429 || e.status >= 500;
    next = {
      title: gone ? 'Not found' : 'Could not load this page', failed,
      body: h('section.card', problem(e, !gone && (() => open())), failed && h('p.dim.more', 'This page retries automatically.')),
    };
  }
  if (mine !== turn || !next) {
    next?.left?.();
    return;
  }
  if (next.failed || alone) reloadAt = Date.now() + 2000;
  if (quietly && (next.failed || alone && !shown.failed)) {
    next.left?.();
    return;
  }
  shown?.left?.();
  shown = next;
  mark('busy', false);
  mark('front', next.front);
  put($('main'), h(`div.title${next.front ? '.sr' : ''}`, h('h1', { class: next.mono && 'mono' }, next.title),
    next.mark, next.note && h('div.note', next.note)),
    alone && h('p.box.warn', `This page may be out of date: no leader has confirmed the data of ${picture.node}. Check another node too.`),
    next.body);
  $('main').dataset.page = hash; // the page that is drawn, not only requested
  frame();
  if (quietly) return;
  scrollTo(0, 0);
  $('main').focus({ preventScroll: true });
}

async function start() {
  await introduce();
  mark('stranger', false);
  const name = [h('b', me.name), ` ${me.role}`];
  put($('who'), me.credentials && h('span.dim', name), signedIn() && h('button.quiet', { type: 'button', onclick: forget }, 'Sign out'));
  await watch(frame);
  await open();
}

news.addEventListener('alone', () => { alone = true; });

news.addEventListener('stranger', () => {
  if (stranger()) return;
  turn++;
  rest();
  shown?.left?.();
  shown = null;
  reloadAt = 0;
  closeDialogs();
  document.title = 'onced';
  mark('stranger', true);
  mark('busy', false);
  for (const part of ['nav', 'who', 'health', 'foot']) put($(part));
  welcome(start);
});

// begin retries, so that a page opened during an outage recovers.
async function begin() {
  try {
    await start();
  } catch (e) {
    if (e.status === 401) return; // now asking for a token
    put($('main'), h('section.card', problem(e), h('p.dim', 'This page retries automatically.')));
    setTimeout(begin, 2000);
  }
}

listen(offered);
$('theme').addEventListener('click', theme);
$('keyboard').addEventListener('click', (e) => e.target === $('keyboard') && $('keyboard').close());
$('skip').addEventListener('click', (e) => {
  e.preventDefault();
  $('main').focus();
});
$('find').addEventListener('submit', (e) => {
  e.preventDefault();
  const text = $('key').value.trim();
  $('key').blur();
  $('key').value = '';
  location.hash = `#/find/${encodeURIComponent(text)}`;
});
// A click anywhere in a row opens it, unless it selects text.
$('main').addEventListener('click', (e) => {
  if (e.target.closest('a, button, input, label, .check') || String(getSelection())) return;
  e.target.closest('tr')?.querySelector('a.row')?.click();
});
addEventListener('hashchange', () => !stranger() && me.role && open());
begin();
