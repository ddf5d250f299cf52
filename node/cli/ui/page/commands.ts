/** Runs commands through `godwit ui`, and lists them in the panel with what they print and ask. */
import { byId, fill, ROOT } from '../../../endpoints/status/page/client.ts'
import { html, type Markup, put, shellWords } from '../../../endpoints/status/page/markup.ts'
import { actionOf, type Order, type Report, wordsOf } from './actions.ts'

/** The most finished commands that the panel lists. Running commands are never removed. */
const LISTED_MAX = 20
/** The escape sequence with which a command erases its progress line before redrawing it. */
const ERASE = '\r\u001b[K'
/** The pseudo exit status for a command whose connection to `godwit ui` has closed. */
export const LOST = -1

type Running = { readonly socket: WebSocket; readonly exit: Promise<number> }

export function start(order: Order, hear: (report: Extract<Report, { text: string }>) => void): Running {
  const socket = new WebSocket(`${ROOT.replace(/^http/, 'ws')}run?${new URLSearchParams(order).toString()}`)
  socket.binaryType = 'arraybuffer'
  const { promise: exit, resolve } = Promise.withResolvers<number>()
  socket.addEventListener('message', (event: MessageEvent<unknown>) => {
    if (typeof event.data !== 'string') return
    // Text frames are hidden from noVNC, which listens on the same socket and understands only binary frames.
    event.stopImmediatePropagation()
    const report = JSON.parse(event.data) as Report
    if (report.kind === 'exit') resolve(report.code)
    else hear(report)
  })
  socket.addEventListener('close', () => resolve(LOST))
  return { socket, exit }
}

/** Runs a command that asks no question, and returns its exit status and output. */
export async function outputOf(order: Order): Promise<{ code: number; out: string; err: string }> {
  const printed = { out: '', err: '', question: '' }
  const code = await start(order, ({ kind, text }) => void (printed[kind] += text)).exit
  return { code, out: printed.out, err: code === LOST ? 'godwit ui does not answer.' : printed.err }
}

export function lineOf(order: Order): Markup {
  const words = wordsOf(order)
  if (typeof words === 'string') return html`<p class="bad">${words}</p>`
  return html`<div class="command">
    <code>${shellWords(['godwit', ...words])}</code><button type="button" data-copy>Copy</button>
  </div>`
}

/**
 * Runs an action in the panel, and resolves with its exit status. If the action has a question, the operator must
 * confirm it first.
 */
export async function perform(order: Order): Promise<number> {
  const { isJob, question } = actionOf(order['action']) ?? {}
  const list = byId('commands')
  const item = document.createElement('li')
  fill(
    item,
    put(
      html`${lineOf(order)}
        <pre></pre>
        <p class="end" role="status"></p>`,
    ),
  )
  list.prepend(item)
  for (const old of Array.from(list.querySelectorAll(':scope > .ended')).slice(LISTED_MAX)) old.remove()
  item.scrollIntoView({ block: 'nearest' })
  const printed = item.querySelector('pre') as HTMLElement
  const end = item.querySelector('.end') as HTMLElement
  const finish = (code: number, text: Markup): number => {
    item.className = 'ended'
    fill(end, put(text))
    return code
  }
  if (
    question !== undefined &&
    !(await isAgreed(
      end,
      question.replace('$', () => order['subject'] ?? ''),
    ))
  )
    return finish(1, html`<span class="soft">Nothing was changed.</span>`)

  const running = put(
    html`<span class="soft">Running…</span>
      ${isJob && html`<button type="button" value="cancel">Cancel</button>`}`,
  )
  fill(end, running)
  const { exit, socket } = start(order, ({ kind, text }) => {
    if (kind === 'question')
      return void isAgreed(end, text).then((isYes) => {
        fill(end, running)
        socket.send(isYes ? 'yes' : 'no')
      })
    const parts = (printed.textContent + text).split(ERASE)
    printed.textContent = parts.reduce((before, part) => before.replace(/.*$/, '') + part)
    printed.scrollTop = printed.scrollHeight
  })
  end.addEventListener('click', (event) => valueOf(event) === 'cancel' && socket.send('cancel'))
  const code = await exit
  if (code === LOST)
    return finish(
      code,
      html`<span class="warn"
        >godwit ui has ended, or runs too many commands. A job that began goes on.</span
      >`,
    )
  return finish(
    code,
    code === 0 ? html`<span class="good">Done.</span>` : html`<span class="bad">Exit status ${code}.</span>`,
  )
}

function isAgreed(place: HTMLElement, question: string): Promise<boolean> {
  fill(
    place,
    put(
      html`<b class="warn">${question}</b> <button type="button" value="yes">Yes</button>
        <button type="button" value="no">No</button>`,
    ),
  )
  place.querySelector<HTMLElement>('[value=no]')?.focus()
  return new Promise((resolve) =>
    place.addEventListener('click', (event) => {
      const value = valueOf(event)
      if (value === 'yes' || value === 'no') resolve(value === 'yes')
    }),
  )
}

const valueOf = ({ target }: Event): string => (target instanceof HTMLButtonElement ? target.value : '')
