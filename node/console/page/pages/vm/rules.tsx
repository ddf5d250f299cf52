/** The tab in which a VM's protection is changed, and its snapshots are listed. */
import {
  DEFAULT_BACKUP_KEEP,
  DEFAULT_KEEP,
  DEFAULT_RPO,
  isSynchronous,
} from '../../../../vm/protection/protection.ts'
import { priceOfSiteFailover } from '../../../../vm/protection/site-failover.ts'
import { textsOf, type Values } from '../../../model/orders.ts'
import { ActionButton, type Offer } from '../../parts/actions.tsx'
import { Time } from '../../parts/events.tsx'
import { Card, Loaded, Notice } from '../../parts/layout.tsx'
import { forVms } from '../../parts/offers.tsx'
import { Table } from '../../parts/table.tsx'
import { mayRun, mesh, type Vm } from '../../state/mesh.ts'
import type { Reading } from '../../state/reads.ts'
import { FirstBackup } from '../backups.tsx'
import type { Shown } from './hardware-rows.ts'
import { type History, ProtectionCard, useHistory } from './protection.tsx'

const SCHEDULE = 'every at keep drill check'

/** Fills an empty interval, because `vm backup` without `--every` makes one backup and leaves the schedule as it is. */
const withInterval =
  (every: string) =>
  (values: Values): Values =>
    textsOf(values['every']).length > 0 ? values : { ...values, every }

type Rule = { readonly name: string; readonly text: string; readonly offers: readonly Offer[] }

export function ProtectionTab({ shown, vm }: { vm: Vm; shown: Reading<Shown> }) {
  const history = useHistory(vm)
  const places = history.repositories?.map(({ place }) => place)
  const unscheduled = places?.find((place) => !shown.value?.protect?.backups?.some(({ to }) => to === place))
  const backup = (values: Values) =>
    ({ command: 'vm backup', ...forVms([vm], { to: places?.[0], ...values }) }) as const
  // Only an operator who may schedule backups may end them.
  const mayEndAll = mayRun('vm backup') || (shown.value?.protect?.backups ?? []).length === 0
  const tools = (
    <>
      {places?.[0] && <ActionButton label="Back up now" fields="to" {...backup({})} />}
      {unscheduled && (
        <ActionButton
          label="Schedule backups"
          about="This replaces a schedule that the VM has for the same repository."
          fields={`to ${SCHEDULE}`}
          complete={withInterval('1d')}
          {...backup({ to: unscheduled, every: '1d', at: '02:30' })}
        />
      )}
      {mayEndAll && (
        <ActionButton
          label="End all protection"
          command="vm protect"
          {...forVms([vm], { none: true })}
          about="No more points, replicas or backups are made. Those that exist stay for their time."
          isDangerous
        />
      )}
    </>
  )
  return (
    <>
      <ProtectionCard vm={vm} shown={shown} history={history} />
      {shown.value && (
        <Card title="Rules" aside={tools}>
          <Table
            rows={[...rulesOf(vm, shown.value), ...backupRulesOf(vm, shown.value, places ?? [])]}
            keyOf={({ name }) => name}
            empty=""
            columns={[
              { title: 'Kind', cell: ({ name }) => <span class="soft">{name}</span> },
              { title: 'Now', cell: ({ text }) => text },
              {
                title: 'Actions',
                kind: 'controls',
                cell: ({ name, offers }) =>
                  offers.map((offer) => (
                    <ActionButton key={offer.label} {...offer} subject={`${name} (${offer.subject})`} />
                  )),
              },
            ]}
          />
          {history.backupsError !== undefined && (
            <Notice tone="warn">Backups cannot be used from here now: {history.backupsError}</Notice>
          )}
          {places?.length === 0 && (
            <div class="section stack">
              <FirstBackup vm={forVms([vm]).subject} />
            </div>
          )}
        </Card>
      )}
      <Snapshots vm={vm} history={history} />
    </>
  )
}

/** Binds an offer that repeats a list or a rule to the spec from which it was prepared. */
const basedOn = ({ digest, vm }: Shown): Pick<Offer, 'basis'> =>
  digest === undefined ? {} : { basis: { vm: vm.id, digest } }

function rulesOf(vm: Vm, shown: Shown): Rule[] {
  const { protect = {} } = shown
  const { failover, protect: own } = shown.spec
  const { every, keep = DEFAULT_KEEP, remoteRpo, replicas = [], rpo } = protect
  const hasStandby = isSynchronous(protect)
  const ageLimit = (hasStandby ? remoteRpo : rpo) ?? DEFAULT_RPO
  const isTakenBySite = failover === 'site'
  const offer = (label: string, values: Values = {}): Offer => ({
    label,
    command: 'vm protect',
    ...forVms([vm], values),
  })
  const edit = (current: Values): Offer => ({
    ...offer('Edit'),
    current,
    fields: Object.keys(current).join(' '),
  })
  const replicaEdit: Offer = {
    ...edit({ replica: replicas, ...(hasStandby ? { 'remote-rpo': remoteRpo } : { rpo }) }),
    ...(replicas.length === 0 && { fields: `replica:1 ${hasStandby ? 'remote-rpo' : 'rpo'}` }),
    ...basedOn(shown),
    complete: (values) =>
      'replica' in values && textsOf(values['replica']).length === 0
        ? { ...values, replicas: false }
        : values,
  }
  const standbyOffers = hasStandby
    ? [
        edit({ failover }),
        {
          ...offer('End', { standby: false, failover: isTakenBySite ? failover : 'manual' }),
          isDangerous: true,
        },
      ]
    : [
        {
          ...offer('Add', { rpo: '0', failover }),
          fields: 'failover',
          about: 'Another host of the site gets every write at once.',
        },
      ]
  const siteOffer: Offer = isTakenBySite
    ? { ...offer('End', { failover: hasStandby ? 'automatic' : 'manual' }), isDangerous: true }
    : {
        ...offer('Add', { failover: 'site' }),
        about: `The holder of the replica starts ${vm.name} when its site is lost. The price: ${priceOfSiteFailover(vm.name, ageLimit)}.`,
      }
  return [
    {
      name: 'Schedule',
      text: every ? `a point every ${every}, kept for ${keep}` : 'no scheduled points',
      offers: [
        {
          ...edit({ every, keep }),
          about: 'A shorter time under Keep also deletes older points that exist.',
        },
        ...(every ? [{ ...offer('Turn off', { off: true }), isDangerous: true }] : []),
      ],
    },
    {
      name: 'Replica',
      text: replicas.length > 0 ? `at ${replicas.join(', ')}, late after ${ageLimit}` : 'none',
      offers: [replicaEdit],
    },
    {
      name: 'Standby',
      text: hasStandby ? `with ${isTakenBySite ? 'automatic' : failover} failover` : 'none',
      offers: standbyOffers,
    },
    {
      name: 'Site failover',
      text: isTakenBySite ? 'the holder of its replica takes over' : 'none',
      offers: isTakenBySite || replicas.length > 0 ? [siteOffer] : [],
    },
    inheritanceOf(vm, own),
  ]
}

function inheritanceOf(vm: Vm, own: Shown['spec']['protect']): Rule {
  const name = "Site's rule"
  const follow: Offer = {
    label: 'Follow',
    command: 'vm protect',
    ...forVms([vm], { inherit: true }),
    about: "The VM gets each kind of protection of its site's rule that its own rule does not set.",
  }
  if (own === undefined) return { name, text: 'followed', offers: [] }
  if (own.inherit === false) return { name, text: 'not followed', offers: [follow] }
  if (own.inherit === undefined) {
    const keep: Offer = { label: 'Keep as it is', command: 'vm protect', ...forVms([vm], { inherit: false }) }
    return { name, text: "replaced by the VM's own rule", offers: [follow, keep] }
  }
  const except = own.without?.length ? `, but not for ${own.without.join(', ')}` : ''
  return { name, text: `followed where the VM sets nothing${except}`, offers: except ? [follow] : [] }
}

/** `vm backup --every` replaces the whole rule for its repository, so an edit repeats all of the rule. */
const backupRulesOf = (vm: Vm, shown: Shown, places: readonly string[]): Rule[] =>
  (shown.protect?.backups ?? []).map(({ via, ...rule }) => {
    const { at, drill, every, keep = DEFAULT_BACKUP_KEEP, to } = rule
    const offers: Offer[] = [
      {
        label: 'Change',
        command: 'vm backup',
        ...forVms([vm], rule),
        ...basedOn(shown),
        fields: SCHEDULE,
        complete: withInterval(every),
        about: `${mesh().peer} will write these backups.`,
      },
      { label: 'End', command: 'vm backup', ...forVms([vm], { to, off: true }), isDangerous: true },
    ]
    const text = `every ${every}${at ? ` at ${at}` : ''} by ${via}, kept for ${keep}${drill ? `, tested every ${drill}` : ''}`
    return { name: `Backup to ${to}`, text, offers: places.includes(to) ? offers : [] }
  })

const Snapshots = ({ history, vm }: { vm: Vm; history: History }) => (
  <Card title="Snapshots">
    <Loaded reading={history.points}>
      {({ points }) => (
        <Table
          rows={points.filter(({ snapshot }) => snapshot !== '').toReversed()}
          keyOf={({ id }) => id}
          empty="No snapshot is known."
          columns={[
            {
              title: 'Name',
              cell: ({ description, hasMemory, isCurrent, snapshot }) => (
                <>
                  <b>{snapshot}</b> {hasMemory && <small>with memory</small>}{' '}
                  {isCurrent && <small class="good">the VM goes on from here</small>}
                  <small class="below">{description}</small>
                </>
              ),
            },
            { title: 'Taken', cell: ({ at }) => <Time at={at} /> },
            { title: 'Follows', kind: 'wide', cell: ({ parent }) => parent },
            { title: 'Held by', kind: 'wide', cell: ({ holders }) => holders.join(', ') },
            {
              title: 'Actions',
              kind: 'controls',
              cell: ({ id, snapshot }) => (
                <>
                  <ActionButton
                    label="Restore"
                    command="vm restore"
                    {...forVms([vm], { point: id })}
                    subject={snapshot}
                    isDangerous
                  />
                  <ActionButton
                    label="Delete"
                    command="vm snapshot delete"
                    {...forVms([vm], { snapshot: id })}
                    subject={snapshot}
                    isDangerous
                  />
                </>
              ),
            },
          ]}
        />
      )}
    </Loaded>
  </Card>
)
