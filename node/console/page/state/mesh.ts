/** Holds the state of the mesh, which `godwit ui` streams, and what the operator may do. */
import { computed, signal } from '@preact/signals'
import { applyChanges, type Changes } from '../../../endpoints/status/page/changes.ts'
import { zone } from '../../../base/phrases.ts'
import { SILENT_MS } from '../../../endpoints/status/page/verdict.ts'
import type { Method } from '../../../rpc/operations.ts'
import type { Live } from '../../model/live.ts'
import { ACTIONS, type CommandName } from '../../model/actions.ts'
import type { Setup } from '../../model/messages.ts'
import { fetchAnswer, SELDOM_MS } from './reads.ts'

export type Site = Live['sites'][number]
export type Host = Live['hosts'][number]
export type Vm = Live['vms'][number]
export type Job = Live['jobs'][number]
export type Fleet = Live['fleets'][number]

const RETRY_MS = 3_000

const liveState = signal<Live>()
const setupState = signal<Setup>()

export const isReady = computed(() => liveState.value !== undefined && setupState.value !== undefined)
export const isSilent = signal(false)
export const setupError = signal('')

/** Pages are drawn only once `isReady` is true, so `mesh` and `setup` always have a value. */
export const mesh = (): Live => liveState.value as Live
export const setup = (): Setup => setupState.value as Setup

/** Returns the time by the peer's clock, because the clock of the browser's machine may be wrong. */
export const nowMs = (): number => Date.parse(mesh().asOf) + performance.now() - heardMs
let heardMs = 0

export const mayAsk = (method: Method): boolean => setup().allowed.includes(method)
export const mayRun = (command: CommandName): boolean => mayAsk(ACTIONS[command].needs)

/** Returns `site/name`, by which a command names a VM, a host or a volume. */
export const placeOf = ({ name, site }: { readonly name: string; readonly site: string }): string =>
  `${site}/${name}`

const allVms = computed(() => mesh().vms)
const allHosts = computed(() => mesh().hosts)
const vmsBySite = computed(() => Map.groupBy(allVms.value, ({ site }) => site))
const hostsBySite = computed(() => Map.groupBy(allHosts.value, ({ site }) => site))

export const vmsAt = (site: string): Vm[] => vmsBySite.value.get(site) ?? []
export const hostsAt = (site: string): Host[] => hostsBySite.value.get(site) ?? []
export const vmsOn = ({ name, site }: Host): Vm[] => vmsAt(site).filter(({ host }) => host === name)

/** Returns the time between two reads that ask every host. It grows with the mesh, so that a page causes about one request a second. */
export const meshWideMs = (leastMs = SELDOM_MS): number => Math.max(leastMs, 1_000 * allHosts.value.length)

/** Returns the link between the console's own site and another site. */
export const linkTo = (site: string): Live['links'][number] | undefined =>
  mesh().links.find(({ a, b }) => (a === site && b === mesh().site) || (b === site && a === mesh().site))

/** Opens the stream. The browser reconnects a lost connection by itself, but not a refused connection. */
export function listen(): void {
  const source = new EventSource('live')
  const take = (state: Live): void => {
    heardMs = performance.now()
    liveState.value = state
    isSilent.value = false
  }
  source.addEventListener('state', ({ data }: MessageEvent<string>) => take(JSON.parse(data) as Live))
  source.addEventListener('changes', ({ data }: MessageEvent<string>) =>
    take(applyChanges(mesh(), JSON.parse(data) as Changes) as Live),
  )
  const timer = setInterval(() => (isSilent.value = performance.now() - heardMs > SILENT_MS), 1_000)
  source.addEventListener('error', () => {
    if (source.readyState !== EventSource.CLOSED) return
    isSilent.value = true
    clearInterval(timer)
    setTimeout(listen, RETRY_MS)
  })
}

export async function loadSetup(): Promise<Setup> {
  while (setupState.value === undefined) {
    try {
      const answer = await fetchAnswer<Setup>('setup')
      adoptZone(answer.timeZone)
      setupState.value = answer
    } catch (error) {
      setupError.value = (error as Error).message
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS))
    }
  }
  return setupState.value
}

function adoptZone(timeZone: string): void {
  try {
    zone.timeZone = new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone
  } catch {
    // The browser does not know this zone. The navigation names the zone that is used instead.
    zone.timeZone = 'UTC'
  }
}
