// Keyboard shortcuts, and the list of them.

import { $, h, put } from './dom.js';

const typing = 'input:not([type=checkbox], [type=radio]), textarea, select';

// theme toggles between light and dark. The browser remembers it.
export function theme() {
  const root = document.documentElement;
  const dark = getComputedStyle(root).getPropertyValue('--dark').trim() === '1';
  root.dataset.theme = dark ? 'light' : 'dark';
  localStorage.setItem('onced.theme', root.dataset.theme);
}

function step(by) {
  const rows = [...document.querySelectorAll('main td a.row, main td:first-child a')];
  const i = rows.indexOf(document.activeElement.closest('tr')?.querySelector('a'));
  rows[Math.max(0, Math.min(rows.length - 1, i + by))]?.focus();
}

function list(pages) {
  const keys = [
    ['/', 'find a key'], ...pages.map(([, text, letter]) => [`g ${letter}`, text.toLowerCase()]),
    ['j k', 'next, previous row'], ['Enter', 'open the row'], ['x', 'select the row'], ['t', 'light or dark'],
    ['Esc', 'leave a field, or close a dialog'], ['?', 'this list'],
  ];
  put($('keyboard'), h('h2', 'Keyboard'),
    h('dl', keys.map(([k, text]) => [h('dt', k.split(' ').map((c) => h('kbd', c))), h('dd', text)])));
}

const does = {
  '/': () => $('key').select(),
  '?'(pages) {
    list(pages);
    if ($('keyboard').open) $('keyboard').close();
    else $('keyboard').showModal();
  },
  t: theme,
  j: () => step(1),
  k: () => step(-1),
  x: () => document.activeElement.closest('tr')?.querySelector('input[type=checkbox]')?.click(),
};

// listen handles the keys. A page is [name, text, letter]; g and the letter open it.
export function listen(pages) {
  let going = false; // after g
  addEventListener('keydown', (e) => {
    if (e.metaKey || e.ctrlKey || e.altKey || e.isComposing) return;
    if (e.target.matches(typing)) {
      if (e.key === 'Escape') e.target.blur();
      return;
    }
    if (document.querySelector('.stranger, dialog.sheet[open]')) return;
    const page = going && pages().find(([, , letter]) => letter === e.key);
    going = !going && e.key === 'g';
    if (page) location.hash = `#/${page[0]}`;
    else if (does[e.key]) {
      e.preventDefault();
      does[e.key](pages());
    }
  });
}
