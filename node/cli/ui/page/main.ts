/** The page of `godwit ui` in a browser: the status page, and a panel beside it for one VM or fleet. */
import { byId, fill, show, watchers } from '../../../endpoints/status/page/client.ts'
import type { PageData, Vm } from '../../../endpoints/status/page/data.ts'
import { html, type Markup, name, put } from '../../../endpoints/status/page/markup.ts'
import { type ActionName, actionOf, type Order } from './actions.ts'
import { perform } from './commands.ts'
import { closeForm, openForm } from './forms.ts'
import { snapshotTree } from './snapshots.ts'
import { closeViewer, drawViewerLine, openViewer } from './viewers.ts'
import { many } from '../../../endpoints/status/page/phrases.ts'

/**
 * The VM or fleet that the web page's side panel shows. A VM is identified by its id, which survives a move. `last` is
 * its last known state, because a moving VM is briefly in no list.
 */
type Chosen =
  | { readonly kind: 'vm'; readonly id: string; last: Vm | undefined }
  | { readonly kind: 'fleet'; readonly id: string }
  | { readonly kind: 'new' }

const BUTTONS: Readonly<Record<'running' | 'off' | 'fleet', readonly ActionName[]>> = {
  running: ['console', 'screen', 'move', 'snapshot', 'restore', 'restart', 'stop', 'kill'],
  off: ['start', 'move', 'snapshot', 'restore'],
  fleet: ['pause', 'resume', 'promote', 'rollback'],
}

/** The delay before reloading a list of snapshots that is incomplete because a peer did not answer. */
const SNAPSHOTS_AGAIN_MS = 10_000

let snapshotsAgain: ReturnType<typeof setTimeout> | undefined
let data: PageData | undefined
let chosen: Chosen | undefined
/** The page's request that has just created a VM. The VM's panel opens when the VM appears in the page's data. */
let awaited: Order | undefined

function subject(): string {
  if (chosen?.kind === 'vm') return `${chosen.last?.site}/${chosen.last?.name}`
  return chosen?.kind === 'fleet' ? chosen.id : ''
}

const isUp = (): boolean => chosen?.kind === 'vm' && ['running', 'paused'].includes(chosen.last?.state ?? '')

function choose(next: Chosen | undefined): void {
  chosen = next
  awaited = undefined
  closeViewer()
  closeForm()
  byId('snapshots').replaceChildren()
  byId('panel').hidden = next === undefined
  drawHead()
  if (next?.kind === 'new') act('create')
  else if (next !== undefined) byId('panel').focus()
  void drawSnapshots()
}

function drawHead(): void {
  if (chosen !== undefined) fill(byId('chosen'), put(headOf(chosen)))
}

function headOf(shown: Chosen): Markup {
  if (shown.kind === 'new') return html`<h2>A new VM</h2>`
  if (shown.kind === 'fleet') {
    const fleet = data?.fleets?.find(({ id }) => id === shown.id)
    const state =
      fleet === undefined ? 'not listed' : `${fleet.state}, ${fleet.updated} of ${many(fleet.total, 'site')}`
    return html`<h2>Fleet ${name(shown.id)}</h2>
      <p class="soft">${state}</p>
      ${buttons(BUTTONS.fleet)}`
  }
  const vm = data?.vms.find(({ id }) => id === shown.id)
  shown.last = vm ?? shown.last
  const state =
    vm === undefined ? 'not listed now' : html`${vm.job === '' ? vm.state : 'moving'} on ${name(vm.host)}`
  const isOff = shown.last?.wanted === 'stopped' && shown.last.state === 'stopped'
  const all = isOff ? BUTTONS.off : BUTTONS.running
  const isIdle = !isOff && ['stopped', 'failed', 'paused', 'asleep'].includes(shown.last?.state ?? '')
  return html`<h2>${name(subject())}</h2>
    <p class="soft">${state}</p>
    ${vm !== undefined && buttons(isIdle ? ['start', ...all] : all)}`
}

const buttons = (actions: readonly ActionName[]): Markup =>
  html`<div class="actions">
    ${actions.map(
      (action) =>
        html`<button type="button" data-key="${action}" data-action="${action}">
          ${actionOf(action)?.title}${actionOf(action)?.fields && '…'}
        </button>`,
    )}
  </div>`

async function drawSnapshots(): Promise<void> {
  const shown = chosen
  if (shown?.kind !== 'vm') return
  const tree = await snapshotTree(subject())
  if (shown !== chosen) return
  fill(
    byId('snapshots'),
    put(
      html`<h3>Snapshots</h3>
        ${tree}`,
    ),
  )
  clearTimeout(snapshotsAgain)
  const isIncomplete = byId('snapshots').querySelector('.bad, .warn') !== null
  if (isIncomplete) snapshotsAgain = setTimeout(() => void drawSnapshots(), SNAPSHOTS_AGAIN_MS)
}

/**
 * Starts the action whose button was pressed.
 * @param snapshot The snapshot to which the button belongs, if any.
 */
function act(action: string, snapshot = ''): void {
  // No action runs on a VM that is missing from the page's current list of VMs, because another VM may have taken its
  // name.
  if (chosen?.kind === 'vm' && !data?.vms.includes(chosen.last as Vm)) return
  if (['console', 'take', 'screen'].includes(action)) return openViewer(action, { name: subject, isUp })
  closeForm()
  const order = { action, subject: subject(), ...(snapshot !== '' && { snapshot }) }
  const ended = (code: number, whole: Order): void => {
    if (action === 'create' && code === 0 && chosen?.kind === 'new') awaited = whole
    void drawSnapshots()
  }
  if (snapshot === '' && data !== undefined && actionOf(action)?.fields) openForm(order, data, ended)
  else void perform(order).then((code) => ended(code, order))
}

watchers.push((now) => {
  data = now
  // The button for a new VM appears only with the first data, because its form needs that data.
  byId('new').hidden = false
  const made = now.vms.find(
    (vm) => vm.name === awaited?.['name'] && vm.site === (awaited['site'] || now.site),
  )
  if (made !== undefined) return choose({ kind: 'vm', id: made.id, last: made })
  const before = subject()
  drawHead()
  if (subject() === before) return
  drawViewerLine(subject())
  void drawSnapshots()
})

document.addEventListener('click', ({ target }) => {
  const button = target instanceof Element ? target.closest('button') : null
  const { action, fleet, vm } = button?.dataset ?? {}
  if (vm !== undefined) choose({ kind: 'vm', id: vm, last: undefined })
  else if (fleet !== undefined) choose({ kind: 'fleet', id: fleet })
  else if (action !== undefined) act(action, button?.value)
})
byId('close').addEventListener('click', () => choose(undefined))
byId('new').addEventListener('click', () => choose({ kind: 'new' }))
byId('open').after(byId('new'))
byId('mesh').before(byId('fleets'), byId('vms'))
show({ hasActions: true })
