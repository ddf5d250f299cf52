/** The page of a site: its hosts, VMs, links and witnesses. */
import { Plus } from 'lucide-preact'
import { many, measured, percent, rate } from '../../../base/phrases.ts'
import { recoverySiteFor } from '../../model/recovery-site.ts'
import { ActionButton, ActionMenu, type Offer } from '../parts/actions.tsx'
import { EventsCard } from '../parts/events.tsx'
import { ageOf, Card, Heading, Loaded, Meter, Missing, Notice } from '../parts/layout.tsx'
import { addHostOffer, siteBackupOffer } from '../parts/offers.tsx'
import { Table } from '../parts/table.tsx'
import { VmTable } from '../parts/vm-table.tsx'
import { hostsAt, mayAsk, mesh, vmsAt } from '../state/mesh.ts'
import { SELDOM_MS, useRead } from '../state/reads.ts'
import { href, route } from '../state/route.ts'
import { diskShare } from '../state/tones.ts'
import { HostState, LastReport } from './host.tsx'

export function SitePage() {
  const [, name = ''] = route.value
  const site = mesh().sites.find((each) => each.name === name)
  if (site === undefined) return <Missing what="site" />
  const { missingVoters, outOfSightSince: since } = site
  const to = recoverySiteFor(name, mesh().sites)
  const recovery: Offer = {
    label: 'Recover elsewhere',
    subject: name,
    command: 'site recover',
    values: { site: name, to },
    keepsOutput: true,
  }
  const moving = { subject: name, values: { site: name }, hasPreview: true, keepsOutput: true } as const
  return (
    <>
      <Heading
        title={name}
        above={`A site with ${many(site.peers, 'host')}${site.metered ? ', on a metered link' : ''}`}
      >
        <ActionButton {...addHostOffer(name)} icon={Plus} />
        {since === null && mesh().sites.length > 1 && (
          <>
            <ActionButton
              {...moving}
              label="Evacuate"
              command="site evacuate"
              fields="to map-bridge bwlimit"
            />
            <ActionButton
              {...moving}
              label="Bring VMs back"
              command="site return"
              fields="map-bridge bwlimit"
            />
          </>
        )}
        <ActionMenu
          label="More"
          offers={[
            site.self && mayAsk('backup.open') && siteBackupOffer(name),
            site.self && {
              label: 'Set the default protection',
              subject: name,
              command: 'site protect',
              values: {},
              fields: 'every keep replica rpo off replicas standby backups none',
              keepsOutput: true,
            },
            to !== undefined && {
              ...recovery,
              label: 'Rehearse a recovery',
              about:
                'Copies of the VMs start from their replicas without a network, are checked, and are deleted again. The site itself stays as it is.',
              values: { ...recovery.values, drill: true },
              fields: 'to',
            },
          ]}
        />
      </Heading>
      {since !== null && (
        <Notice
          tone="bad"
          action={
            <ActionButton
              {...recovery}
              fields="to map-bridge force early recover-mesh"
              hasPreview
              isDangerous
            />
          }
        >
          <b>
            {name} has not answered for {ageOf(since)}.
          </b>{' '}
          <LastReport site={name} /> Its VMs may still run.
        </Notice>
      )}
      {since === null && missingVoters.length > 0 && (
        <Notice tone="bad">
          The site has no majority without {missingVoters.join(', ')}, so its VMs cannot be changed.
        </Notice>
      )}
      <Card title="Hosts">
        <Table
          rows={hostsAt(name)}
          keyOf={({ id }) => id}
          empty="No host is known."
          columns={[
            {
              title: 'Host',
              cell: (host) => (
                <a href={href('host', name, host.name)}>
                  <b>{host.name}</b>
                </a>
              ),
            },
            { title: 'State', cell: (host) => <HostState host={host} /> },
            { title: 'VMs', kind: 'wide', cell: ({ vms, witness }) => (witness ? 'witness' : vms) },
            { title: 'CPU', kind: 'wide', cell: ({ cpuLoad }) => <Meter share={cpuLoad} /> },
            { title: 'Memory', kind: 'wide', cell: ({ memoryUsed }) => <Meter share={memoryUsed} /> },
            { title: 'Disk', cell: (host) => <Meter share={diskShare(host)} /> },
          ]}
        />
      </Card>
      <VmTable vms={vmsAt(name)} />
      {mayAsk('site.witnesses') && (
        <div class="two">
          <Links site={name} />
          <Witnesses site={name} />
        </div>
      )}
      <EventsCard filter={{ site: name, limit: 15 }} />
    </>
  )
}

function Links({ site }: { site: string }) {
  const rows = mesh().links.flatMap((link) => {
    if (link.a === site) return { ...link, other: link.b, sent: link.aToB, received: link.bToA }
    return link.b === site ? { ...link, other: link.a, sent: link.bToA, received: link.aToB } : []
  })
  return (
    <Card title="Links">
      <Table
        rows={rows}
        keyOf={({ id }) => id}
        empty="No link to another site has been measured."
        columns={[
          { title: 'To', cell: ({ other }) => <a href={href('site', other)}>{other}</a> },
          {
            title: 'Round trip',
            cell: ({ rttMs, since, state }) =>
              state === 'down' ? (
                <span class="bad">down {since && `for ${ageOf(since)}`}</span>
              ) : (
                rttMs !== null && measured(rttMs, 'ms')
              ),
          },
          { title: 'Loss', kind: 'wide', cell: ({ loss }) => loss !== null && percent(loss) },
          { title: 'Sending', cell: ({ sent }) => rate(sent) },
          { title: 'Receiving', cell: ({ received }) => rate(received) },
        ]}
      />
    </Card>
  )
}

function Witnesses({ site }: { site: string }) {
  const offer = { command: 'site witness', subject: site } as const
  return (
    <Card
      title="Witnesses"
      aside={<ActionButton {...offer} label="Choose a witness" values={{ site }} fields="peer" />}
    >
      <Loaded reading={useRead('site.witnesses', { name: site }, SELDOM_MS)}>
        {(witnesses) => (
          <Table
            rows={witnesses}
            keyOf={({ peerId }) => peerId}
            empty="The site has no witness. With one, a site of two hosts keeps its majority when one host fails."
            columns={[
              { title: 'Peer', cell: ({ peer, peerSite }) => `${peerSite}/${peer}` },
              {
                title: 'State',
                cell: ({ state, votes }) => `${state}, ${votes ? 'votes' : 'does not vote'}`,
              },
              {
                title: 'Actions',
                kind: 'controls',
                cell: ({ peerSite }) =>
                  peerSite !== site && (
                    <ActionButton {...offer} label="Remove" values={{ site, remove: true }} isDangerous />
                  ),
              },
            ]}
          />
        )}
      </Loaded>
      {site === mesh().site && mesh().survival.length > 0 && (
        <div class="section">
          {mesh().survival.map((line, at) => (
            <p key={line} class={at === 0 ? '' : 'soft'}>
              {line}
            </p>
          ))}
        </div>
      )}
    </Card>
  )
}
