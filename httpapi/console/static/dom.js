// Creating and updating elements. Text is appended and never parsed, so nothing in a key or
// a reason can become HTML.

const SVG = 'http://www.w3.org/2000/svg';
const drawn = new Set(['svg', 'path', 'rect', 'title']);

// h('td.num', {title: 'x'}, child, ...) creates an element. Attributes that begin with "on"
// are listeners; false, null and undefined are left out.
export function h(what, ...rest) {
  const [tag, ...classes] = what.split('.');
  const el = drawn.has(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag || 'div');
  if (classes.length) el.setAttribute('class', classes.join(' '));
  const first = rest[0];
  if (first && typeof first === 'object' && !first.nodeType && !Array.isArray(first)) {
    rest.shift();
    for (const [name, value] of Object.entries(first)) {
      if (name.startsWith('on')) el.addEventListener(name.slice(2), value);
      else if (value === true) el.setAttribute(name, '');
      else if (value !== false && value != null) el.setAttribute(name, value);
    }
  }
  el.append(...nodes(rest));
  return el;
}

const nodes = (list) => list.flat(Infinity).filter((x) => x !== false && x != null && x !== '');

export const $ = (id) => document.getElementById(id);

export function put(el, ...children) {
  el.replaceChildren(...nodes(children));
}

// refresh replaces el's children but keeps equal elements, so that focus, selection and
// scrolling survive. It does not copy listeners: use it only for links and text.
export function refresh(el, ...children) {
  const fresh = document.createElement('div');
  fresh.append(...nodes(children));
  follow(el, fresh);
}

function follow(old, fresh) {
  const there = [...old.childNodes];
  const wanted = [...fresh.childNodes];
  wanted.forEach((want, i) => {
    const have = there[i];
    if (!have) old.append(want);
    else if (have.nodeName !== want.nodeName) have.replaceWith(want);
    else if (have.nodeType === Node.TEXT_NODE) {
      if (have.data !== want.data) have.data = want.data;
    } else {
      for (const { name } of [...have.attributes]) if (!want.hasAttribute(name)) have.removeAttribute(name);
      for (const { name, value } of want.attributes) if (have.getAttribute(name) !== value) have.setAttribute(name, value);
      follow(have, want);
    }
  });
  there.slice(wanted.length).forEach((n) => n.remove());
}

// Numbers and times.

export const count = (n) => Math.round(n).toLocaleString('en');
export const plural = (n, one, many = one + 's') => `${count(n)} ${n === 1 ? one : many}`;

let ahead = 0; // the cluster's clock minus this computer's, in ms

// keepTime learns the cluster's time from an answer: "for 12 min" must be right even if
// this computer's clock is wrong.
export function keepTime(clusterTime) {
  const t = Date.parse(clusterTime) - Date.now();
  if (!Number.isNaN(t)) ahead = Math.abs(t) < 2000 ? 0 : t;
}

export const now = () => Date.now() + ahead;

export function span(ms) {
  const s = Math.abs(ms) / 1000;
  if (s < 60) return `${Math.floor(s)} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min`;
  if (s < 86400) {
    const minutes = Math.floor((s % 3600) / 60);
    return `${Math.floor(s / 3600)} h${minutes ? ` ${minutes} min` : ''}`;
  }
  return plural(Math.floor(s / 86400), 'day');
}

export const at = (t) => new Date(t).toLocaleString('en-GB', {
  day: 'numeric', month: 'short', hour: '2-digit', minute: '2-digit', second: '2-digit', timeZoneName: 'short',
  ...(new Date(t).getFullYear() < new Date(now()).getFullYear() && { year: 'numeric' }), // a kept key may be years old
});

// clock is a time of day, with the date unless that is today.
export function clock(t) {
  const today = new Date(t).toDateString() === new Date(now()).toDateString();
  return h('time', { datetime: t, title: at(t) },
    new Date(t).toLocaleString('en-GB', { hour: '2-digit', minute: '2-digit', ...(!today && { day: 'numeric', month: 'short' }) }));
}

const ages = {
  ago: (ms) => {
    if (Math.abs(ms) < 2000) return 'now';
    return ms < 0 ? `in ${span(ms)}` : `${span(ms)} ago`;
  },
  since: (ms) => span(Math.max(0, ms)),
};

// age shows how long ago t was, and updates itself. The exact time is its title.
export function age(t, form = 'ago') {
  if (!t) return '–';
  return h('time', { datetime: t, title: at(t), 'data-age': form }, ages[form](now() - Date.parse(t)));
}

setInterval(() => {
  if (document.hidden) return;
  for (const el of document.querySelectorAll('time[data-age]')) {
    const text = ages[el.dataset.age](now() - Date.parse(el.dateTime));
    if (el.textContent !== text) el.textContent = text;
  }
}, 1000);

// table creates a table with a name for screen readers. A column is its heading, or
// [heading, class]. rows can be a growing tbody. With the kind .folds, rows become text on
// phones.
export function table(name, columns, rows, kind = '') {
  return h(`table${kind}`, h('caption.sr', name),
    h('thead', h('tr', columns.map((c) => [c].flat()).map(([text, kind = '']) => h(kind ? `th.${kind}` : 'th', { scope: 'col' }, text)))),
    rows.nodeName ? rows : h('tbody', rows));
}
