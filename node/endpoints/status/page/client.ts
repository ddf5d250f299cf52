/**
 * Runs the status page in the browser. The peer sends the whole state once, and then only changes. Only the changed
 * elements are redrawn, which preserves the focus, the selection and the scroll position.
 */
import { applyChanges, type Changes, type State } from './changes.ts'
import { FIRST_LOOK, type Look, type PageData } from './data.ts'
import { draw } from './parts.ts'
import { SILENT_MS } from './verdict.ts'

/**
 * The retry delay after the server has refused the stream, as it does while it starts. The browser itself reconnects a
 * lost connection.
 */
const RETRY_MS = 5_000

/** The page's base URL. A proxy may serve the page under any path, with or without a trailing slash. */
const ROOT = `${location.origin}${location.pathname}${location.pathname.endsWith('/') ? '' : '/'}`

let look: Look = FIRST_LOOK
let state: State = {}
let heardMs = performance.now()
const drawn = new Map<string, string>()

/** Opens the event stream that delivers all of the page's data, using the browser's credentials for the page. */
function listen(): void {
  const source = new EventSource(`${ROOT}live`, { withCredentials: true })
  const take = (next: State): void => {
    state = next
    heardMs = performance.now()
    show({ silentMs: 0 })
  }
  source.addEventListener('state', ({ data }: MessageEvent<string>) => take(JSON.parse(data) as State))
  source.addEventListener('changes', ({ data }: MessageEvent<string>) =>
    take(applyChanges(state, JSON.parse(data) as Changes)),
  )
  source.addEventListener('error', () => {
    if (source.readyState === EventSource.CLOSED) setTimeout(listen, RETRY_MS)
  })
}

function show(change: Partial<Look> = {}): void {
  look = { ...look, ...change }
  if (state['asOf'] === undefined) return
  const data = state as unknown as PageData
  for (const [id, markup] of draw(data, look)) {
    if (drawn.get(id) === markup) continue
    drawn.set(id, markup)
    fill(byId(id), markup)
  }
  const isOld = look.silentMs > SILENT_MS
  document.documentElement.classList.toggle('silent', isOld)
  const problems = data.problems.length + Number(isOld)
  document.title = `${problems === 0 ? 'All well' : `${problems} to look at`} · ${data.peer} · Godwit`
  byId('open').textContent =
    byId('vm-table').querySelector('.closed') === null ? 'Close all sites' : 'Open all sites'
}

function fill(element: Element, markup: string): void {
  const range = document.createRange()
  range.selectNodeContents(element)
  update(element, range.createContextualFragment(markup))
}

const keyOf = (node: Node | null): string | null =>
  node instanceof Element ? node.getAttribute('data-key') : null

/**
 * Patches the children of `parent` to match the children of `next`. Elements with a `data-key` are reused even if they
 * have moved.
 */
function update(parent: Element, next: ParentNode): void {
  const keyed = new Map(Array.from(parent.children, (child) => [keyOf(child), child]))
  const wanted = Array.from(next.childNodes)
  const keys = new Set(wanted.map(keyOf))
  let at: ChildNode | null = parent.firstChild
  const drop = (node: ChildNode): ChildNode | null => {
    const after = node.nextSibling
    node.remove()
    return after
  }
  for (const node of wanted) {
    while (at !== null && keyOf(at) !== null && !keys.has(keyOf(at))) at = drop(at)
    const key = keyOf(node)
    const found: ChildNode | null | undefined =
      key !== null ? keyed.get(key) : keyOf(at) === null && at?.nodeName === node.nodeName ? at : null
    if (found === null || found === undefined) {
      parent.insertBefore(node, at)
      continue
    }
    if (found === at) at = at.nextSibling
    else parent.insertBefore(found, at)
    if (found.isEqualNode(node)) continue
    if (found instanceof Element && node instanceof Element) {
      for (const { name } of Array.from(found.attributes))
        if (!node.hasAttribute(name)) found.removeAttribute(name)
      for (const { name, value } of Array.from(node.attributes)) found.setAttribute(name, value)
      update(found, node)
    } else found.nodeValue = node.nodeValue
  }
  while (at !== null) at = drop(at)
}

function byId(id: string): HTMLElement {
  const found = document.getElementById(id)
  if (found === null) throw new Error(`the page has no ${id}`)
  return found
}

function copy(button: Element): void {
  const code = button.previousElementSibling
  if (code === null) return
  getSelection()?.selectAllChildren(code)
  // The clipboard API exists only with HTTPS or on loopback. Without it the text is just selected.
  const clipboard = navigator.clipboard as Clipboard | undefined
  const copied = clipboard?.writeText(code.textContent ?? '') ?? Promise.reject(new Error('none'))
  const say = (text: string): void => {
    button.textContent = text
    setTimeout(() => (button.textContent = 'Copy'), 3_000)
  }
  copied.then(
    () => say('Copied'),
    () => say('Selected'),
  )
}

function pressed(button: HTMLElement): void {
  const { site, sort, whole } = button.dataset
  if (button.dataset['copy'] !== undefined) return copy(button)
  if (sort !== undefined) return show({ sort })
  if (whole !== undefined) return show({ whole: new Set([...look.whole, whole]) })
  if (site === undefined) return
  const open = new Set(
    Array.from(
      document.querySelectorAll<HTMLElement>('[data-site][aria-expanded=true]'),
      (each) => each.dataset['site'] ?? '',
    ),
  )
  if (!open.delete(site)) open.add(site)
  show({ open })
}

function find(text: string): void {
  show({ find: text.trim() })
  byId('found').textContent = byId('vm-table').querySelector('caption')?.textContent ?? ''
}

const findField = byId('find') as HTMLInputElement
const onlyField = byId('only') as HTMLSelectElement
findField.addEventListener('input', () => find(findField.value))
onlyField.addEventListener('change', () => show({ only: onlyField.value }))
byId('open').addEventListener('click', () => {
  const isClosed = byId('vm-table').querySelector('.closed') !== null
  const sites = (state as Partial<PageData>).sites ?? []
  show({ open: new Set(isClosed ? sites.map(({ name }) => name) : []) })
})
const siteAt = ({ target }: Event): string | undefined =>
  target instanceof Element ? target.closest<SVGElement>('[data-find]')?.dataset['find'] : undefined
document.addEventListener('click', (event) => {
  const button = event.target instanceof Element ? event.target.closest('button') : null
  if (button !== null) return pressed(button)
  const site = siteAt(event)
  if (site === undefined) return
  findField.value = `${site}/`
  find(findField.value)
})
document.addEventListener('keydown', (event) => {
  if (event.key === 'Escape' && document.activeElement === findField) find((findField.value = ''))
  const isTyping = document.activeElement?.matches('input, textarea, canvas') === true
  if (event.key !== '/' || event.ctrlKey || event.metaKey || isTyping) return
  event.preventDefault()
  findField.focus()
})
byId('mesh').addEventListener('pointerover', (event) => {
  const pointed = siteAt(event) ?? ''
  if (pointed !== look.pointed) show({ pointed })
})
byId('mesh').addEventListener('pointerleave', () => show({ pointed: '' }))
new ResizeObserver(() => {
  const width = Math.round(byId('mesh').clientWidth)
  if (width !== look.width) show({ width })
}).observe(byId('mesh'))
setInterval(() => {
  const silentMs = performance.now() - heardMs
  if (silentMs > SILENT_MS) show({ silentMs })
}, 1_000)

for (const link of Array.from(document.querySelectorAll<HTMLAnchorElement>('footer a')))
  link.href = ROOT + (link.getAttribute('href') ?? '')
document.documentElement.classList.add('script')
listen()
