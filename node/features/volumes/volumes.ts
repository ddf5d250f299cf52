/** Handles `volume create`, `list`, `show` and `delete`. Volumes are attached and detached by changing a VM's spec. */
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { VOLUME_RECORDS_MAX } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import { VOLUMES_PAGE, type VolumeView } from '../../rpc/operations/volumes.ts'
import { DEFAULT_PROJECT } from '../../state/access/projects.ts'
import { applySite, type SiteCommand } from '../../state/site-machine.ts'
import type { VolumeRecord } from '../../state/volume-record.ts'
import { holderOf, recordNamed } from '../../state/volumes.ts'
import { changeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { MIB } from '../../vm/disk-slots.ts'
import { DEFAULT_VOLUME_MIB } from '../../vm/volume-disks.ts'
import {
  askSite,
  atNamedSite,
  findSite,
  type Site,
  SITES_AT_ONCE,
  sitesInSight,
} from '../../toolkit/ask-site.ts'
import { imageNamed } from '../vms/creation.ts'
import { addUse, measureUse, namesIn, showRecord, showVolume } from './views.ts'
import type { Context, Handlers } from './context.ts'

/** The timeout covers a dial over a slow link, a read from the site's leader, and the answers of hosts. */
const READ = { timeoutMs: 8_000 }
const CHANGE = { ...READ, check: 'godwit volume list' }
/** The number of volumes that are measured at once. Each measurement runs a program. */
const MEASURED_AT_ONCE = 4

export const VOLUME_HANDLERS = {
  *'volume.list'(context, { params }) {
    const sites = params.site === undefined ? sitesInSight(context) : [findSite(context, params.site)]
    sites.sort((a, b) => compare(a.name, b.name))
    const lists = yield* parallel(sites, (site) => attempt(readPages(context, site)), SITES_AT_ONCE)
    return {
      volumes: lists.flatMap((each) => (each.ok ? each.value : [])),
      silent: sites.flatMap(({ name }, at) => (lists[at]?.ok ? [] : name)),
    }
  },

  *'volume.show'(context, call) {
    yield* atNamedSite(context, call, READ)
    const view = showVolume(context, call.params.name)
    yield* addUse(context, [view])
    return view
  },

  *'volume.create'(context, call) {
    yield* atNamedSite(context, call, CHANGE)
    const volume = newRecord(context, call.params)
    return yield* commit(context, { kind: 'volume-create', volume }, showRecord(context, volume), call.params)
  },

  *'volume.delete'(context, call) {
    yield* atNamedSite(context, call, CHANGE)
    const { agreement, observation, ports } = context
    const { name, purge } = call.params
    const view = showVolume(context, name)
    const isKept =
      purge !== true &&
      agreement.site.level >= PROTECTED_SITES &&
      view.state !== 'lost' &&
      recordNamed(agreement.site.state, name) !== undefined
    const atMs = Math.round(observation.time().nowMs)
    const kept = isKept && { kept: { id: newUlid(atMs, ports.dice), atMs } }
    yield* commit(context, { kind: 'volume-delete', name, ...kept }, view, call.params)
    return { ...view, ...(isKept && { isKept }) }
  },

  *'volume.page'(context, { params }) {
    yield* tryToCatchUp(context, 'site')
    const names = namesIn(context.agreement.site.state).filter((name) => name > params.after)
    const views = names.slice(0, VOLUMES_PAGE).map((name) => showVolume(context, name))
    yield* addUse(context, views)
    return views
  },

  'volume.use': (context, { params }) =>
    parallel(params.names, (name) => measureUse(context, name), MEASURED_AT_ONCE),
} satisfies Handlers

function* readPages(context: Context, site: Site): Routine<VolumeView[]> {
  const views: VolumeView[] = []
  for (;;) {
    const after = views.at(-1)?.name ?? ''
    const page = yield* askSite(context, site, 'volume.page', { after }, READ)
    views.push(...page.map((view) => ({ ...view, site: site.name })))
    if (page.length < VOLUMES_PAGE || views.length >= VOLUME_RECORDS_MAX) return views
  }
}

/** @throws GodwitError */
function newRecord({ agreement }: Context, params: Params<'volume.create'>): VolumeRecord {
  const { name, project = DEFAULT_PROJECT } = params
  if (params.image === undefined)
    return { name, project, sizeMiB: params.sizeMiB ?? DEFAULT_VOLUME_MIB, isMountable: true, dataBytes: 0 }
  const { bytes, container, dataBytes, image } = imageNamed(agreement.site.state.images, params.image)
  const { sizeMiB = Math.max(1, Math.ceil(bytes / MIB)) } = params
  if (container) refuse({ code: 'USAGE', why: `${params.image} is the image of a container, not of a disk` })
  if (sizeMiB * MIB < bytes)
    refuse({ code: 'USAGE', why: `${sizeMiB} MiB is less than image ${params.image} holds` })
  return { name, project, sizeMiB, isMountable: false, content: { image, bytes }, dataBytes }
}

/** Proposes the command after trying it on a clone of the site's state. A dry run only tries it. */
function* commit(
  context: Context,
  command: SiteCommand,
  view: VolumeView,
  { dryRun }: Params<'volume.create' | 'volume.delete'>,
): Routine<VolumeView> {
  const { state } = context.agreement.site
  const vm = holderOf(state, view.name)
  must(applySite({ ...state, vms: { ...state.vms, ...(vm && { [vm.id]: { ...vm } }) } }, command))
  yield* changeSite(context, command, dryRun)
  if (dryRun) return view
  const event = command.kind === 'volume-create' ? 'volume-created' : 'volume-deleted'
  context.ports.events.record(event, { volume: view.name })
  return view
}
