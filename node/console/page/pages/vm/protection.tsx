/** The panel that shows how a VM is protected and what it would lose now, with the timeline from which it is restored. */
import type { ComponentChildren } from 'preact'
import { isSameMachine } from '../../../../vm/twins.ts'
import { layersOf, lossesOf, type Protection } from '../../../model/losses.ts'
import { momentsOf } from '../../../model/timeline.ts'
import { ActionButton } from '../../parts/actions.tsx'
import { Card, Figure, Loaded, Sign, Unanswered } from '../../parts/layout.tsx'
import { failoverOffer } from '../../parts/offers.tsx'
import { backupOwners, useRepositories } from '../../state/backups.ts'
import { mayRun, mesh, meshWideMs, nowMs, placeOf, type Vm } from '../../state/mesh.ts'
import { type Reading, useRead } from '../../state/reads.ts'
import { href } from '../../state/route.ts'
import type { Shown } from './hardware-rows.ts'
import { Timeline } from './timeline.tsx'

/** A list of points asks every host that may hold one, so it is read less often than the VM. */
const POINTS_MS = 15_000

/** An older answer does not prove that a standby is still in sync, or that the holder of a replica still answers. */
const FRESH_MS = 30_000

export type History = ReturnType<typeof useHistory>

export function useHistory({ id }: Vm) {
  const points = useRead('point.list', { name: id }, meshWideMs(POINTS_MS))
  const { error: backupsError, value: repositories } = useRepositories()
  const ownerOf = backupOwners()
  const backups = (repositories ?? []).flatMap(({ backups: all, place }) =>
    all.filter((backup) => ownerOf(backup) === id).map((backup) => ({ ...backup, place })),
  )
  return { points, repositories, backupsError, moments: momentsOf(points.value?.points ?? [], backups) }
}

/**
 * Offers a failover of a VM whose host is silent, if another host has something to start the VM from. A VM without a
 * standby or a replica may still have a point elsewhere, such as the disks that a move has left behind. A VM
 * that already runs as a fork gets a link to that fork instead.
 */
export function FailoverButton({ vm }: { vm: Vm }) {
  const fork = mesh().vms.find(
    ({ id, seenAt, wanted }) => seenAt === null && wanted === 'running' && isSameMachine(id, vm.id),
  )
  const isProtected = vm.lines.copy !== undefined || vm.safeAt !== undefined
  const mustAsk = !isProtected && mayRun('vm failover')
  const points = useRead('point.list', mustAsk && { name: vm.id }, meshWideMs(POINTS_MS)).value?.points ?? []
  if (fork !== undefined)
    return (
      <a class="button" href={href('vm', fork.id)}>
        Open its fork at {fork.site}
      </a>
    )
  const isOther = (holder: string): boolean => holder !== vm.host && holder !== `${vm.site}/${vm.host}`
  if (isProtected || points.some(({ holders }) => holders.some(isOther)))
    return <ActionButton {...failoverOffer(vm)} />
  return null
}

export function ProtectionCard(props: {
  vm: Vm
  shown: Reading<Shown>
  history: History
  aside?: ComponentChildren
}) {
  const { history, shown, vm } = props
  const isUnread = shown.error !== undefined || Date.now() - (shown.readAtMs ?? 0) > FRESH_MS
  const asKnown = (view: Shown['vm']): Shown['vm'] => ({
    ...view,
    stale: view.stale || isUnread || vm.seenAt !== null,
    loss: isUnread ? undefined : view.loss,
  })
  return (
    <Card title="Protection" aside={props.aside}>
      <Loaded reading={shown}>
        {(value) => <Layers {...protectionOf(value, history)} vm={asKnown(value.vm)} />}
      </Loaded>
      <Loaded reading={history.points}>{({ missing }) => <Unanswered names={missing} />}</Loaded>
      <Timeline vm={vm} moments={history.moments} />
    </Card>
  )
}

function protectionOf(shown: Shown, { moments, points, repositories }: History): Protection {
  // A folder belongs to the host that writes the backups, so the same path on this host is another repository.
  const isRead = ({ to, via }: { to: string; via: string }): boolean =>
    (to.startsWith('s3://') || via === `${mesh().site}/${mesh().peer}`) &&
    repositories?.some(({ place }) => place === to) === true
  const sites = new Map(
    mesh().hosts.flatMap((host) => [host.name, placeOf(host)].map((name) => [name, host.site] as const)),
  )
  // The VM's points are unknown only if a site that should hold them is silent, because a large mesh always has a silent site.
  const storingSites = [
    shown.vm.site,
    ...(shown.protect?.replicas ?? []).flatMap((name) => [name, sites.get(name)]),
  ]
  return {
    ...shown,
    moments,
    nowMs: nowMs(),
    knowsPoints:
      points.error === undefined &&
      !mesh().hosts.some(({ site, state }) => state === 'asleep' && storingSites.includes(site)) &&
      points.value?.missing.some((name) => storingSites.includes(sites.get(name) ?? shown.vm.site)) === false,
    knowsBackups:
      repositories?.every(({ error }) => error === undefined) === true &&
      (shown.protect?.backups ?? []).every(isRead),
  }
}

function Layers(protection: Protection) {
  const { host, site } = lossesOf(protection)
  return (
    <>
      <div class="cells">
        {layersOf(protection).map(({ detail, name, tone, value }) => (
          <Figure
            key={name}
            label={<b>{name}</b>}
            value={
              tone === 'soft' ? (
                <span class="soft">{value}</span>
              ) : (
                <>
                  {value} <Sign tone={tone} />
                </>
              )
            }
          >
            {detail}
          </Figure>
        ))}
      </div>
      <p class="section">
        Losing its host now would cost <b>{host}</b>. Losing its site would cost <b>{site}</b>.
      </p>
    </>
  )
}
