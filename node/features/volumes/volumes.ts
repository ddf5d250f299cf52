/** `volume create`, `list`, `show` and `delete`. A spec attaches and detaches. */
import { RUNTIMES } from '../../../protocols/features.ts'
import { VOLUME_RECORDS_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { all } from '../../base/tasks.ts'
import type { Answer, CallOfCb, Params } from '../../rpc/operations.ts'
import { VOLUMES_PAGE, type VolumeView } from '../../rpc/operations/volumes.ts'
import { DEFAULT_PROJECT } from '../../state/projects.ts'
import { applySite, type SiteCommand } from '../../state/site-machine.ts'
import type { VolumeRecord } from '../../state/volume-record.ts'
import { holderOf } from '../../state/volumes.ts'
import { MIB } from '../../vm/disk-slots.ts'
import { DEFAULT_VOLUME_MIB } from '../../vm/volume-disks.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import {
  askSite,
  atNamedSite,
  findSite,
  type Site,
  SITES_AT_ONCE,
  sitesWithPeers,
} from '../../toolkit/old/ask-site.ts'
import { imageNamed } from '../vms/creation.ts'
import { namesIn, showRecord, showVolume, useOf, withUse } from './views.ts'

/** A dial over a slow link, a read from the site's leader, and the answers of hosts. */
const READ = { timeoutMs: 8_000 }
const CHANGE = { ...READ, check: 'godwit volume list' }
/** Each runs a program. */
const MEASURED_AT_ONCE = 4

export const VOLUME_HANDLERS = {
  'volume.list'(context, { done, params }) {
    const sites = params.site === undefined ? sitesWithPeers(context) : [findSite(context, params.site)]
    all(
      sites.sort((a, b) => compare(a.name, b.name)),
      (site, read: Done<VolumeView[]>) => readPages(context, site, [], read),
      (told) =>
        done(
          ok({
            volumes: told.flatMap((each) => (each.ok ? each.value : [])),
            silent: sites.flatMap(({ name }, at) => (told[at]?.ok ? [] : name)),
          }),
        ),
      SITES_AT_ONCE,
    )
  },

  'volume.show': (context, call) =>
    atNamedSite(context, call, READ, () => {
      const view = showVolume(context, call.params.name)
      withUse(context, [view], () => call.done(ok(view)))
    }),

  'volume.create': (context, call) =>
    atNamedSite(context, call, CHANGE, () => {
      const volume = newRecord(context, call.params)
      commit(context, { kind: 'volume-create', volume }, showRecord(context, volume), call)
    }),

  'volume.delete': (context, call) =>
    atNamedSite(context, call, CHANGE, () => {
      const { name } = call.params
      commit(context, { kind: 'volume-delete', name }, showVolume(context, name), call)
    }),

  'volume.page': (context, { done, params }) =>
    withCurrent(context, ['site'], () => {
      const names = namesIn(context.agreement.site.state).filter((name) => name > params.after)
      const views = names.slice(0, VOLUMES_PAGE).map((name) => showVolume(context, name))
      withUse(context, views, () => done(ok(views)))
    }),

  'volume.use': (context, { done, params }) =>
    all<string, Answer<'volume.use'>[number]>(
      params.names,
      (name, next) => useOf(context, name, next),
      (uses) => done(ok(uses)),
      MEASURED_AT_ONCE,
    ),
} satisfies HandlersCb

function readPages(context: Context, site: Site, read: VolumeView[], done: Done<VolumeView[]>): void {
  const answered: Done<VolumeView[]> = (page) => {
    // A site with an older peer has no volumes.
    if (!page.ok) return done(page.failure.code === 'UNSUPPORTED' ? ok(read) : page)
    read.push(...page.value.map((view) => ({ ...view, site: site.name })))
    if (page.value.length < VOLUMES_PAGE || read.length >= VOLUME_RECORDS_MAX) done(ok(read))
    else readPages(context, site, read, done)
  }
  askSite(context, site, ['volume.page', { after: read.at(-1)?.name ?? '' }], answered, READ)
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

/** Tries the command on a copy of what it may change first. @throws GodwitError */
function commit(
  { agreement, ports }: Context,
  command: SiteCommand,
  view: VolumeView,
  { done, params }: CallOfCb<'volume.create' | 'volume.delete'>,
): void {
  const { state } = agreement.site
  const [off, vm] = [agreement.site.lacks(RUNTIMES), holderOf(state, view.name)]
  must(
    off
      ? failed(off)
      : applySite({ ...state, vms: { ...state.vms, ...(vm && { [vm.id]: { ...vm } }) } }, command),
  )
  if (params.dryRun) return done(ok(view))
  agreement.proposeSite(command, (outcome) => {
    if (outcome.ok)
      ports.events.record(command.kind === 'volume-create' ? 'volume-created' : 'volume-deleted', {
        volume: view.name,
      })
    done(outcome.ok ? ok(view) : outcome)
  })
}
