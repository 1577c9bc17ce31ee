// Parts that several pages use.

import { h, put } from './dom.js';

// dot marks a line; its shape also shows the tone.
export const dot = (tone) => h(`i.dot.${tone || 'none'}`, { 'aria-hidden': 'true' });

// reread redraws the page if it still contains part: the user may be typing elsewhere.
export const reread = (part) => part.isConnected && dispatchEvent(new Event('hashchange'));

// facts lists names and values, without empty ones.
export const facts = (list, kind = '') => h('dl', list.filter(([, value]) => value)
  .map(([name, value]) => [h('dt', name), h(`dd${kind}`, value)]));

// choice is a menu with a label. An option is [value, text], or a text for both.
export const choice = (label, value, options, change) => h('label.filter', label,
  h('select', { onchange: (e) => change(e.target.value) },
    options.map((o) => [o].flat()).map(([v, text = v]) => h('option', { value: v, selected: v === value }, text))));

const unaided = { spellcheck: 'false', autocomplete: 'off', autocapitalize: 'none' };

export const entry = (label, name, value) => h('label.filter', label, h('input', { name, value, maxlength: 256, ...unaided }));

// chip shows an active filter, and removes it when clicked.
export const chip = (name, value, drop) => value && h('button.chip', {
  type: 'button', 'aria-label': `Remove the filter ${name} ${value}`, onclick: drop,
}, h('span.dim', `${name} `), value, h('span', { 'aria-hidden': 'true' }, ' ✕'));

// command shows the equivalent command, with a button to copy it.
export function command(text) {
  const line = h('code', text);
  const copy = navigator.clipboard && h('button.small', {
    type: 'button',
    async onclick() {
      await navigator.clipboard.writeText(line.textContent);
      copy.textContent = 'Copied';
    },
  }, 'Copy');
  return h('div.command', h('pre', { tabindex: 0, 'aria-label': 'Command' }, line), copy);
}

export const problem = (e, retry) => h('div.box.bad', { role: 'alert' }, h('p', e.message),
  retry && h('button', { type: 'button', onclick: retry }, 'Try again'));

// more is a button for the next page of a list. read takes a cursor, shows that page, and
// returns the next cursor.
export function more(cursor, read) {
  const faults = h('div');
  const button = h('button', {
    type: 'button',
    hidden: !cursor,
    async onclick() {
      button.disabled = true;
      put(faults);
      try {
        cursor = await read(cursor);
        button.hidden = !cursor;
      } catch (e) {
        put(faults, problem(e));
      }
      button.disabled = false;
    },
  }, 'Show more');
  return [faults, button];
}
