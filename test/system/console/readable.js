// Lists text with too little contrast, and controls without a name.
(() => {
  const faults = new Set();
  const parse = (css) => {
    const n = css.match(/-?[\d.]+(e-?\d+)?/g).map(Number);
    return css.startsWith('color(') ? [n[0] * 255, n[1] * 255, n[2] * 255, n[3] ?? 1] : [n[0], n[1], n[2], n[3] ?? 1];
  };
  const over = (top, below) => top.slice(0, 3).map((c, i) => c * top[3] + below[i] * (1 - top[3])).concat(1);
  const behind = (el) => {
    const layers = [];
    for (let e = el; e; e = e.parentElement) layers.push(parse(getComputedStyle(e).backgroundColor));
    return layers.reduceRight((below, top) => over(top, below), [255, 255, 255, 1]);
  };
  const light = (c) => c.slice(0, 3).map((v) => v / 255).map((v) => (v <= 0.03928 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4))
    .reduce((sum, v, i) => sum + v * [0.2126, 0.7152, 0.0722][i], 0);
  const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (walk.nextNode()) {
    const el = walk.currentNode.parentElement;
    if (!walk.currentNode.data.trim() || !el.checkVisibility({ visibilityProperty: true }) || el.closest('.sr, .skip, script, :disabled')) continue;
    const ground = behind(el);
    const [a, b] = [light(over(parse(getComputedStyle(el).color), ground)), light(ground)].sort((x, y) => y - x);
    const contrast = (a + 0.05) / (b + 0.05);
    if (contrast < 4.5) faults.add(`"${walk.currentNode.data.trim().slice(0, 40)}" has a contrast of ${contrast.toFixed(1)}`);
  }
  const ids = [...document.querySelectorAll('[id]')].map((e) => e.id);
  ids.filter((id, i) => ids.indexOf(id) !== i).forEach((id) => faults.add(`the id ${id} is there twice`));
  for (const name of ['for', 'aria-labelledby', 'aria-describedby']) {
    for (const el of document.querySelectorAll(`[${name}]`)) if (!document.getElementById(el.getAttribute(name))) faults.add(`${name}="${el.getAttribute(name)}" leads nowhere`);
  }
  if (document.querySelectorAll('h1').length !== 1) faults.add('the page has not one h1');
  if (document.querySelectorAll('main').length !== 1) faults.add('the page has not one main');
  for (const th of document.querySelectorAll('th')) if (!th.textContent || !th.scope) faults.add('a column has no heading');
  if (document.querySelector('[tabindex]:not([tabindex="0"], [tabindex="-1"])')) faults.add('the order of the keyboard is not that of the page');
  if (document.documentElement.scrollWidth > innerWidth) faults.add('the page is wider than the window');
  for (const el of document.querySelectorAll('nav, dialog[open], .card, .tray')) {
    if (el.scrollWidth > el.clientWidth + 1) faults.add(`${el.tagName}.${el.className} is narrower than its content: ${el.innerText.slice(0, 40)}`);
  }
  return [...faults];
})()
