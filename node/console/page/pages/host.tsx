/** The page of a host: its load, checks, VMs and pools. */
import { many, size } from '../../../base/phrases.ts'
import type { Answer } from '../../../rpc/operations.ts'
import type { PeerView } from '../../../rpc/views.ts'
import { ActionButton, allowed } from '../parts/actions.tsx'
import { EventsCard } from '../parts/events.tsx'
import { LoadCard } from '../parts/graphs.tsx'
import {
  ageOf,
  Bar,
  capitalised,
  Card,
  Dot,
  Facts,
  Heading,
  Loaded,
  MIB,
  Missing,
  Notice,
  Remark,
} from '../parts/layout.tsx'
import { hostOffers } from '../parts/offers.tsx'
import { Table } from '../parts/table.tsx'
import { VmTable } from '../parts/vm-table.tsx'
import { type Host, hostsAt, mayAsk, mesh, placeOf, vmsOn } from '../state/mesh.ts'
import { SELDOM_MS, useRead } from '../state/reads.ts'
import { href, route } from '../state/route.ts'
import { hostTone } from '../state/tones.ts'

const USES: Readonly<Record<Answer<'df'>[number]['kind'], string>> = {
  vm: 'VM',
  standby: 'Standby of',
  kept: 'Kept disks of',
  deleted: 'Deleted',
  'shared-base': 'Shared base',
  points: 'Recovery points',
  images: 'Images',
  unused: 'Unused data',
  other: 'Other files',
  free: 'Free',
  away: 'Not available:',
}

export const HostState = ({ host }: { host: Host }) => (
  <span>
    <Dot tone={hostTone(host)} /> {capitalised(host.state)}
    {host.outOfSightSince !== null && ` for ${ageOf(host.outOfSightSince)}`}
    {host.draining && (host.vms === 0 ? ', drained' : ', closed to new VMs')}
  </span>
)

/** Says how old the facts about a silent site or host are. That age is known only if the whole site is cut off. */
export function LastReport({ site }: { site: string }) {
  const seenAt = mesh().sites.find(({ name }) => name === site)?.seenAt
  return <>This page shows what was last reported{seenAt && `, ${ageOf(seenAt)} ago`}.</>
}

export function HostPage() {
  const [, site = '', name] = route.value
  const host = hostsAt(site).find((each) => each.name === name)
  const shown = useRead('peer.show', host !== undefined && { name: host.id })
  if (host === undefined) return <Missing what="host" />
  const { diskBytes, diskFreeBytes, outOfSightSince: since } = host
  return (
    <>
      <Heading
        title={host.name}
        above={<a href={href('site', site)}>{site}</a>}
        beside={<HostState host={host} />}
      >
        {allowed(hostOffers(host)).map((offer) => (
          <ActionButton key={offer.label} {...offer} />
        ))}
      </Heading>
      {since !== null && (
        <Notice tone={hostTone(host)}>
          <b>
            {host.name} has not answered for {ageOf(since)}.
          </b>{' '}
          <LastReport site={site} />
        </Notice>
      )}
      <div class="two even">
        <LoadCard id={host.id} />
        <div class="stack">
          <Card title="Machine">
            <Facts
              rows={[
                ['Size', host.cpus > 0 && `${many(host.cpus, 'CPU')}, ${size(host.memoryMiB * MIB)}`],
                [
                  'Disk',
                  diskBytes !== null &&
                    diskFreeBytes !== null &&
                    `${size(diskFreeBytes)} of ${size(diskBytes)} free`,
                ],
                ['Driver', shown.value?.driver],
                ['Version', host.version],
                ['Roles', shown.value?.roles.join(', ')],
                [
                  'Labels',
                  Object.entries(shown.value?.labels ?? {})
                    .map((pair) => pair.join('='))
                    .join(', '),
                ],
              ]}
            />
          </Card>
          <Card title="Checks">
            <Loaded reading={shown}>{(peer) => <Checks peer={peer} />}</Loaded>
          </Card>
        </div>
      </div>
      <VmTable vms={vmsOn(host)} />
      {mayAsk('df') && <Pools host={host} />}
      <EventsCard filter={{ peer: placeOf(host), limit: 15 }} />
    </>
  )
}

function Checks({ peer }: { peer: PeerView }) {
  const {
    bug,
    damage,
    failedChecks = [],
    lacksKvm,
    limitedPool,
    poolFault,
    routerFault,
    unknownDisksFolder,
    unmountedPool,
    writeFault,
  } = peer
  const faults = [
    ...failedChecks.map(({ name, state, why }) => `The check ${name} is ${state}: ${why}`),
    writeFault && `The host cannot write to its data folder: ${writeFault.why}`,
    poolFault && `The pool ${poolFault.pool}: ${poolFault.why}`,
    unmountedPool && `No disk of its own is mounted for the pool ${unmountedPool.pool}.`,
    limitedPool && `The file system of the pool ${limitedPool.pool} lacks ${limitedPool.lacks.join(', ')}.`,
    unknownDisksFolder && `${unknownDisksFolder} is not the folder that had the disks of its VMs.`,
    damage &&
      `Its disk has damaged data of ${many(damage.vmsTotal, 'VM')} and ${many(damage.pointsTotal, 'recovery point')}.`,
    routerFault && `The router of the network ${routerFault.network}: ${routerFault.why}`,
    peer.diskFullAt && 'At the present rate its disk will be full within a week.',
    lacksKvm && 'Its guests run without KVM.',
    bug && `Its peer has met a bug: ${bug.why}`,
  ].filter((text) => typeof text === 'string')
  const isHeard = peer.state === 'alive' && !peer.stale
  return (
    <div class="pad stack">
      {faults.map((text) => (
        <Remark key={text} tone="warn">
          {text}
        </Remark>
      ))}
      {!isHeard && <Remark tone="soft">The present state of the host is unknown.</Remark>}
      {isHeard && faults.length === 0 && (
        <Remark tone="good">The host reports no failed check, and no fault of a disk or a pool.</Remark>
      )}
    </div>
  )
}

const Pools = ({ host }: { host: Host }) => (
  <Card title="Pools">
    <Loaded reading={useRead('df', { peer: host.id }, 5 * SELDOM_MS)}>
      {(rows) => (
        <Table
          rows={rows}
          keyOf={(row) => rows.indexOf(row)}
          empty="The host reports no pool."
          columns={[
            { title: 'Pool', cell: ({ pool }) => pool },
            { title: 'Used by', cell: ({ kind, name }) => `${USES[kind]} ${name}` },
            {
              title: 'Size',
              sortBy: ({ bytes }) => bytes ?? 0,
              cell: ({ bytes, share }) => (
                <span class="meter">
                  <Bar share={share ?? 0} tone="soft" />
                  {bytes === null ? 'unknown' : size(bytes)}
                </span>
              ),
            },
            { title: `To free it, on ${host.name}`, kind: 'wide', cell: ({ next }) => <code>{next}</code> },
          ]}
        />
      )}
    </Loaded>
  </Card>
)
