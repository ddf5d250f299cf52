/** Columns of the `peer`, `site` and `token` commands, and of `doctor`. */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import type { Verdict } from '../../drivers/program/check.ts'
import type { DeliveryView } from '../../features/monitoring/test-alert.ts'
import type { Replacement } from '../../cluster/data-folder/replace.ts'
import type { Answer } from '../../rpc/operations.ts'
import { budgetText } from '../../rpc/budget-text.ts'
import type { PeerView, RemovalView, RoundTripView, SiteView, TokenView } from '../../rpc/views.ts'
import type { Finding } from '../doctor/finding.ts'
import { humanTime } from '../output/human.ts'
import {
  bytes,
  type Column,
  count,
  fullName,
  ifReported,
  list,
  mark,
  MIB,
  rtt,
  seen,
  share,
  view,
  type Views,
  WIDE,
  yesNo,
} from './column.ts'
import type { RightsChange } from '../../rpc/operations/site-rights.ts'
import type { SleepView } from '../../rpc/operations/sleep.ts'

const memory: Column<PeerView | SiteView> = {
  ...bytes('memory', (v) => v.memoryMiB * MIB),
  text: (v) => ifReported(humanBytes(v.memoryMiB * MIB), v),
}

export const metered: Column<Pick<SiteView, 'budget' | 'metered'>> = {
  key: 'metered',
  wide: true,
  isSparse: true,
  value: (v) => v.metered ?? null,
  text: (v) => (v.budget ? budgetText(v.budget) : v.metered ? 'yes' : 'no'),
}

function rightsText({ limited }: Pick<SiteView, 'limited'>): string {
  if (limited === undefined) return 'trusted'
  const roles = limited.grants.map(({ role, site }) => `${role} of ${site}`)
  return ['limited', ...roles, ...limited.networks.map((name) => `network ${name}`)].join(', ')
}

const peer = view<PeerView>(fullName, [
  { key: 'name', value: (v) => v.name, text: (v) => (v.self ? `${v.name}*` : v.name) },
  'site',
  {
    key: 'state',
    value: (v) => v.state,
    text: (v) => [v.state, ...(v.witness ? ['witness'] : []), ...(v.draining ? ['draining'] : [])].join(', '),
  },
  { ...rtt, narrow: 2 },
  { key: 'vms', right: true, value: (v) => v.vms, text: (v) => ifReported(String(v.vms), v) },
  { key: 'cpus', right: true, value: (v) => v.cpus, text: (v) => ifReported(String(v.cpus), v) },
  memory,
  share('cpu', (v) => v.cpuLoad, { narrow: 3 }),
  share('mem', (v) => v.memoryUsed, { narrow: 4 }),
  { key: 'driver', value: (v) => v.driver, narrow: 1 },
  {
    ...seen,
    text: (v) => mark(v.self ? seen.text(v) : ifReported(seen.text(v), v, 'never'), v),
    narrow: 5,
  },
  { key: 'id', wide: true, value: (v) => v.id },
  yesNo('connected', (v) => v.connected, WIDE),
  { key: 'path', wide: true, value: (v) => v.path },
  bytes('disk-free', (v) => v.diskFreeBytes, WIDE),
  { key: 'roles', wide: true, value: (v) => list(v.roles) },
  yesNo('draining', (v) => v.draining, WIDE),
  yesNo('wake-tested', (v) => v.wakeTested === true, WIDE),
  { key: 'version', wide: true, value: (v) => v.version },
  { key: 'addresses', wide: true, value: (v) => list(v.addresses) },
  {
    ...bytes<PeerView>('reserved', (v) => (v.memoryReservedMiB ? v.memoryReservedMiB * MIB : null), WIDE),
    isSparse: true,
  },
  {
    key: 'failed-checks',
    wide: true,
    value: (v) =>
      v.failedChecks?.map(({ name, state, why }) => `${name} is ${state}: ${why}`).join('; ') ?? null,
    isSparse: true,
  },
])

export const PEERS: Views = {
  'sleep-plan': view<SleepView>('peer', ['peer', 'site'], ({ steps }) => ({ steps })),
  peer,
  site: view<SiteView>('name', [
    { key: 'name', value: (v) => v.name, text: (v) => (v.self ? `${v.name}*` : v.name) },
    {
      key: 'peers',
      right: true,
      value: (v) => v.peers,
      text: (v) =>
        mark(`${v.peersAlive} of ${v.peers}${v.peersAsleep ? `, ${v.peersAsleep} asleep` : ''}`, v),
    },
    {
      key: 'vms',
      right: true,
      value: (v) => v.vms,
      text: (v) => mark(ifReported(`${v.vmsRunning} of ${v.vms}`, v), v),
    },
    {
      key: 'committed',
      right: true,
      value: (v) => v.memoryCommittedMiB * MIB,
      text: (v) => mark(ifReported(humanBytes(v.memoryCommittedMiB * MIB), v), v),
    },
    { key: 'versions', wide: true, value: (v) => v.versions.join(', ') },
    memory,
    { ...seen, text: (v) => (v.peers === 0 ? '-' : seen.text(v)) },
    { key: 'id', wide: true, value: (v) => v.id },
    metered,
    {
      key: 'rights',
      wide: true,
      isSparse: true,
      value: (v) => (v.limited ? rightsText(v) : null),
      text: rightsText,
    },
  ]),
  'site-rights': view<RightsChange>('site', [
    { key: 'site', value: (v) => v.site, text: (v) => v.site || '(new sites)' },
    { key: 'rights', value: rightsText },
  ]),
  witness: view<Answer<'site.witnesses'>[number]>('peer', [
    'peer',
    { key: 'at', value: (v) => v.peerSite },
    'state',
    yesNo('votes', (v) => v.votes),
    { key: 'id', wide: true, value: (v) => v.peerId },
  ]),
  'round-trip': view<RoundTripView>(
    ({ from, to }) => `${from} ${to}`,
    [
      'from',
      'to',
      count('ms', (v) => v.ms),
      {
        key: 'loss',
        right: true,
        // The value includes the percent sign, because in a spreadsheet a bare 0.2 could also mean 20 %.
        value: (v) => (v.loss === null ? null : `${Math.round(v.loss * 1e4) / 100}%`),
      },
    ],
  ),
  'peer-replacement': view<Replacement>('peer', [
    'peer',
    'incarnation',
    { key: 'refused-because', value: (v) => v.why, text: (v) => v.why || 'not refused' },
    { key: 'logs', value: (v) => list(v.groups.map(({ group, fate }) => `${group}: ${fate}`)) },
    { key: 'vms', value: (v) => list(v.vms) },
  ]),
  'peer-removal': view<RemovalView>('peer', [
    'peer',
    { key: 'orphans', value: (v) => list(v.orphans) },
    { key: 'leaderless', value: (v) => list(v.leaderless) },
    { key: 'id', value: (v) => v.peerId },
  ]),
  token: view<TokenView>('id', [
    'id',
    { key: 'site', value: (v) => v.site, text: (v) => v.site || 'any' },
    'state',
    {
      key: 'expires',
      value: (v) => v.expiresAt,
      text: (v, nowMs) => (v.expiresAt === '' ? 'never' : humanTime(v.expiresAt, nowMs)),
    },
    { key: 'used-by', value: (v) => v.usedBy },
    { key: 'made-by', wide: true, value: (v) => v.madeBy },
    seen,
    'role',
    { key: 'name', value: (v) => v.name ?? '', text: (v) => v.name || '-' },
    {
      key: 'grants',
      wide: true,
      isSparse: true,
      value: ({ rights }) => (rights ? [rights.role, rights.project].filter(Boolean).join(' of ') : null),
    },
  ]),
  finding: view<Finding>('check', [
    'check',
    'state',
    'found',
    { key: 'next', wide: true, value: (v) => v.next },
  ]),
  'driver-case': view<Verdict>('case', ['result', 'case', 'why']),
  'alert-delivery': view<DeliveryView>('target', ['target', 'result', 'why']),
  'site-token': view<{ site: string; host: string | null; file: string; id: string; expiresAt: string }>(
    'file',
    [
      'site',
      'host',
      'file',
      'id',
      { key: 'expires', value: (v) => v.expiresAt, text: (v, nowMs) => humanTime(v.expiresAt, nowMs) },
    ],
  ),
  joined: view<{ mesh: string; peer: string; site: string }>('peer', ['peer', 'site', 'mesh']),
}
