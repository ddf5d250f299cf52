/** Renders the snapshots of a VM as a tree. An only child is not indented further, so a long chain stays narrow. */
import { html, type Markup, name } from '../../../endpoints/status/page/markup.ts'
import { when } from '../../../endpoints/status/page/phrases.ts'
import type { PointView } from '../../../rpc/operations/points.ts'
import { outputOf } from './commands.ts'

export async function snapshotTree(subject: string): Promise<Markup> {
  const { code, err, out } = await outputOf({ action: 'snapshots', subject })
  if (code !== 0) return html`<p class="bad">They are unknown: ${failureIn(err)}</p>`
  const { items, warnings } = JSON.parse(out) as { items: PointView[]; warnings: string[] }
  const names = new Set(items.map(({ snapshot }) => snapshot))
  const children = Map.groupBy(items, ({ parent }) => (names.has(parent) ? parent : ''))
  const below = (parent: string): Markup[] => {
    const own = children.get(parent) ?? []
    // Each name is expanded only once, because two peers that could not reach each other may have given two snapshots
    // the same name.
    children.delete(parent)
    return own.map((point) => {
      const line = html`${row(point)}${below(point.snapshot)}`
      return own.length === 1
        ? line
        : html`<li class="branch">
            <ul>
              ${line}
            </ul>
          </li>`
    })
  }
  return html`<ul class="tree">
      ${below('')}
    </ul>
    ${items.length === 0 && warnings.length === 0 && html`<p class="soft">There is none yet.</p>`}
    ${warnings.map((text) => html`<p class="warn">${text}</p>`)}`
}

const row = ({ at, description, hasMemory, isCurrent, snapshot }: PointView): Markup =>
  html`<li>
    <b>${name(snapshot)}</b>
    <span class="soft"
      >${when(at, Date.now())}${hasMemory && ', with memory'}${description && `, ${description}`}</span
    >
    ${isCurrent && html`<span class="good">the VM goes on from here</span>`}
    <button type="button" data-action="revert" value="${snapshot}">Restore</button>
  </li>`

/** Extracts the error message from stderr. With `-o json` the failure is the last line, as JSON. */
function failureIn(err: string): string {
  const last = err.trim().split('\n').at(-1) ?? ''
  return last.startsWith('{') ? (JSON.parse(last) as { message: string }).message : last
}
