// Calls to the node that served this page.

import { keepTime } from './dom.js';

// me is the caller, as in GET /v1/whoami.
export let me = { credentials: false, name: '', role: '', namespaces: [] };

const ranks = ['read', 'write', 'operator', 'admin'];
export const may = (role) => ranks.indexOf(me.role) >= ranks.indexOf(role);

// The token lasts as long as the tab. Other sites cannot read it.
const place = 'onced.token';
const authorization = () => {
  const token = sessionStorage.getItem(place);
  return token ? { Authorization: `Bearer ${token}` } : {};
};

// Browsers restore a closed tab with its storage. That is wanted only for a reload.
const closed = 'onced.closed';
addEventListener('pagehide', () => sessionStorage.setItem(closed, Date.now()));
addEventListener('pageshow', ({ persisted }) => persisted && opened() && signedIn() && forget());
function opened() {
  const late = Math.abs(Date.now() - (sessionStorage.getItem(closed) ?? Date.now())) > 60_000; // ms
  sessionStorage.removeItem(closed);
  return late;
}
if (opened()) sessionStorage.clear();

// Events: 'answer' with the node and the leader that it names, and 'stranger' if the node
// does not know the token.
export const news = new EventTarget();
const tell = (name, detail) => news.dispatchEvent(new CustomEvent(name, { detail }));

// exact parses JSON and keeps numbers as they were written: 10.10 is an amount, and an id
// may have too many digits for a JavaScript number. Objects have no prototype: a namespace
// may be called constructor.
export const exact = (text) => JSON.parse(text, (name, value, context) => {
  if (typeof value === 'number' && context && JSON.rawJSON && String(value) !== context.source) return JSON.rawJSON(context.source);
  return value && typeof value === 'object' && !Array.isArray(value) ? Object.setPrototypeOf(value, null) : value;
});

// Refusal is a failed call. Status 0: no node has answered.
export class Refusal extends Error {
  constructor(status, problem) {
    super(problem.detail || problem.title || `status ${status}`);
    Object.assign(this, { status, code: problem.code, problem });
  }
}

const address = (path, query = {}) => {
  const q = new URLSearchParams(Object.entries(query).filter(([, v]) => v != null && v !== ''));
  return `v1/${path}${q.size ? `?${q}` : ''}`;
};

let leads = true; // there was a leader at this node's last answer

// proxy says what onced console adds to each call: 'token' or 'nothing'. It is null at a node's own address.
export let proxy = null;

// outsider says what a proxy or onced console has answered instead of a node.
function outsider(answer, text) {
  if (answer.status > 500) return 'No node responds.';
  if (answer.headers.get('Content-Type')?.startsWith('text/plain') && text.length < 300) return text;
  return `${location.host} is not an onced node (status ${answer.status}).`;
}

async function ask(url, { method = 'GET', headers, body, seconds = 8 } = {}) {
  let answer;
  let text;
  try {
    answer = await fetch(url, {
      method, body, headers: { ...authorization(), ...headers }, signal: AbortSignal.timeout(seconds * 1000), credentials: 'same-origin',
    });
    text = await answer.text();
  } catch {
    throw new Refusal(0, { detail: `${location.host} does not respond.` });
  }
  if (!answer.headers.has('Onced-Node')) throw new Refusal(0, { detail: outsider(answer, text) });
  proxy = answer.headers.get('Onced-Console');
  keepTime(answer.headers.get('Onced-Time'));
  leads = answer.headers.has('Onced-Leader');
  tell('answer', { node: answer.headers.get('Onced-Node'), leader: answer.headers.get('Onced-Leader') });
  const value = text ? exact(text) : {};
  if (answer.ok) return value;
  if (answer.status === 401) tell('stranger');
  throw new Refusal(answer.status, value);
}

// local reads this node's state, with or without a leader.
export const local = (path, query) => ask(address(path, { ...query, consistency: 'local' }));

// plain is for paths without a choice of consistency.
export const plain = (path, query) => ask(address(path, query));

// alone reads this node's state although more was asked for.
const alone = (path, query) => {
  tell('alone');
  return local(path, query);
};

// read sees every acknowledged change, or this node's state if there is no leader.
export async function read(path, query) {
  if (!leads) return alone(path, query);
  try {
    return await ask(address(path, query), { headers: { 'Onced-Timeout': '2s' } });
  } catch (e) {
    if (e.status !== 503) throw e;
    return alone(path, query);
  }
}

export const post = (path, body) => ask(address(path), {
  method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body), seconds: 30,
});

export const space = (namespace) => `namespaces/${encodeURIComponent(namespace)}`;
export const record = (namespace, key = '') => `${space(namespace)}/records${key && `/${encodeURIComponent(key)}`}`;

export async function introduce() {
  me = await plain('whoami');
}

// signedIn: the page has a token. Without one, a certificate or onced console may identify
// the caller.
export const signedIn = () => Boolean(sessionStorage.getItem(place));

// use stores a token if the node knows it.
export async function use(token) {
  const before = sessionStorage.getItem(place);
  sessionStorage.clear(); // the previous user has left a name
  sessionStorage.setItem(place, token);
  try {
    await introduce();
  } catch (e) {
    if (before) sessionStorage.setItem(place, before);
    else sessionStorage.removeItem(place);
    throw e;
  }
}

export function forget() {
  sessionStorage.clear();
  tell('stranger');
}

// follow calls take for each event until signal. If the connection ends, it continues from
// there. It uses fetch, because an EventSource cannot send a token.
export async function follow(query, take, state, signal) {
  let last = '';
  while (!signal.aborted) {
    try {
      const answer = await fetch(address('events', query), {
        headers: { ...authorization(), Accept: 'text/event-stream', ...(last && { 'Last-Event-ID': last }) }, signal,
      });
      if (!answer.ok) {
        if (answer.status === 401) tell('stranger');
        throw new Refusal(answer.status, await answer.json().catch(() => ({})));
      }
      state('open');
      const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
      let rest = '';
      for (;;) {
        const { done, value } = await reader.read();
        if (done) break;
        const blocks = (rest + value).split('\n\n');
        rest = blocks.pop();
        for (const block of blocks) {
          const event = parse(block);
          if (event.id) last = event.id;
          if (event.data) take(JSON.parse(event.data));
        }
      }
    } catch (e) {
      if (signal.aborted) return;
      if (e.status >= 400 && e.status < 500) {
        state('refused', e);
        return;
      }
    }
    state('lost');
    await new Promise((again) => setTimeout(again, 1000));
  }
}

function parse(block) {
  const event = {};
  for (const line of block.split('\n')) {
    const colon = line.indexOf(':');
    if (colon > 0) event[line.slice(0, colon)] = (event[line.slice(0, colon)] ?? '') + line.slice(colon + 1).replace(/^ /, '');
  }
  return event;
}
