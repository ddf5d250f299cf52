/** Columns of the `peer`, `site` and `token` commands, and of `doctor`. */
import type { DeliveryView } from '../../api/test-alert.ts'
import type { Replacement } from '../../data-folder/replace.ts'
import type { PeerView, RemovalView, RoundTripView, SiteView, TokenView } from '../../rpc/views.ts'
import type { Finding } from '../../doctor/checks.ts'
import { humanBytes, humanShare, humanTime } from '../human.ts'
import { ifReported, list, mark, rtt, memory, MIB, seen, type View, view } from './column.ts'

const peer: View<PeerView> = {
  name: ({ name, site }) => `${site}/${name}`,
  columns: [
    { key: 'name', value: (v) => v.name, text: (v) => (v.self ? `${v.name}*` : v.name) },
    { key: 'site', value: (v) => v.site },
    { key: 'state', value: (v) => v.state, text: (v) => (v.draining ? `${v.state}, draining` : v.state) },
    { ...rtt, narrow: 2 },
    { key: 'vms', right: true, value: (v) => v.vms, text: (v) => ifReported(String(v.vms), v) },
    { key: 'cpus', right: true, value: (v) => v.cpus, text: (v) => ifReported(String(v.cpus), v) },
    { ...memory, text: (v) => ifReported(humanBytes(v.memoryMiB * MIB), v) },
    { key: 'cpu', right: true, value: (v) => v.cpuLoad, text: (v) => humanShare(v.cpuLoad), narrow: 3 },
    { key: 'mem', right: true, value: (v) => v.memoryUsed, text: (v) => humanShare(v.memoryUsed), narrow: 4 },
    { key: 'driver', value: (v) => v.driver, narrow: 1 },
    {
      ...seen,
      text: (v) => mark(v.self ? seen.text(v) : ifReported(seen.text(v), v, 'never'), v),
      narrow: 5,
    },
    { key: 'id', wide: true, value: (v) => v.id },
    { key: 'connected', wide: true, value: (v) => v.connected, text: (v) => (v.connected ? 'yes' : 'no') },
    { key: 'path', wide: true, value: (v) => v.path, text: (v) => v.path ?? '-' },
    {
      key: 'disk-free',
      wide: true,
      right: true,
      value: (v) => v.diskFreeBytes,
      text: (v) => (v.diskFreeBytes === null ? '-' : humanBytes(v.diskFreeBytes)),
    },
    { key: 'roles', wide: true, value: (v) => list(v.roles) },
    { key: 'draining', wide: true, value: (v) => v.draining, text: (v) => (v.draining ? 'yes' : 'no') },
    { key: 'version', wide: true, value: (v) => v.version },
    { key: 'addresses', wide: true, value: (v) => list(v.addresses) },
  ],
}

/** By the `kind` of an envelope. */
export const PEERS: Readonly<Record<string, View>> = {
  peer: view(peer),
  site: view<SiteView>({
    name: ({ name }) => name,
    columns: [
      { key: 'name', value: (v) => v.name, text: (v) => (v.self ? `${v.name}*` : v.name) },
      {
        key: 'peers',
        right: true,
        value: (v) => v.peers,
        text: (v) => mark(`${v.peersAlive} of ${v.peers}`, v),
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
      { ...memory, text: (v) => ifReported(humanBytes(v.memoryMiB * MIB), v) },
      { ...seen, text: (v) => (v.peers === 0 ? '-' : seen.text(v)) },
      { key: 'id', wide: true, value: (v) => v.id },
    ],
  }),
  'round-trip': view<RoundTripView>({
    name: ({ from, to }) => `${from} ${to}`,
    columns: [
      { key: 'from', value: (v) => v.from },
      { key: 'to', value: (v) => v.to },
      { key: 'ms', right: true, value: (v) => v.ms },
      {
        key: 'loss',
        right: true,
        // With its unit, because a spreadsheet does not tell 0.2 from 20 %.
        value: (v) => (v.loss === null ? null : `${Math.round(v.loss * 1e4) / 100}%`),
      },
    ],
  }),
  'peer-replacement': view<Replacement>({
    name: ({ peer }) => peer,
    columns: [
      { key: 'peer', value: (v) => v.peer },
      { key: 'incarnation', value: (v) => v.incarnation },
      { key: 'refused-because', value: (v) => v.why, text: (v) => v.why || 'not refused' },
      { key: 'logs', value: (v) => list(v.groups.map(({ group, fate }) => `${group}: ${fate}`)) },
      { key: 'vms', value: (v) => list(v.vms) },
    ],
  }),
  'peer-removal': view<RemovalView>({
    name: ({ peer }) => peer,
    columns: [
      { key: 'peer', value: (v) => v.peer },
      { key: 'orphans', value: (v) => list(v.orphans) },
      { key: 'leaderless', value: (v) => list(v.leaderless) },
      { key: 'id', value: (v) => v.peerId },
    ],
  }),
  token: view<TokenView>({
    name: ({ id }) => id,
    columns: [
      { key: 'id', value: (v) => v.id },
      { key: 'site', value: (v) => v.site, text: (v) => v.site || 'any' },
      { key: 'state', value: (v) => v.state },
      {
        key: 'expires',
        value: (v) => v.expiresAt,
        text: (v, nowMs) => (v.expiresAt === '' ? 'never' : humanTime(v.expiresAt, nowMs)),
      },
      { key: 'used-by', value: (v) => v.usedBy },
      { key: 'made-by', wide: true, value: (v) => v.madeBy },
      seen,
      // An older peer has join tokens only, and does not send `role` and `name`.
      { key: 'role', value: (v) => v.role ?? 'peer' },
      { key: 'name', value: (v) => v.name ?? '', text: (v) => v.name || '-' },
    ],
  }),
  finding: view<Finding>({
    name: ({ check }) => check,
    columns: [
      { key: 'check', value: (v) => v.check },
      { key: 'state', value: (v) => v.state },
      { key: 'found', value: (v) => v.found },
      { key: 'next', wide: true, value: (v) => v.next },
    ],
  }),
  'alert-delivery': view<DeliveryView>({
    name: ({ target }) => target,
    columns: [
      { key: 'target', value: (v) => v.target },
      { key: 'result', value: (v) => v.result },
      { key: 'why', value: (v) => v.why },
    ],
  }),
  joined: view<{ mesh: string; peer: string; site: string }>({
    name: ({ peer }) => peer,
    columns: [
      { key: 'peer', value: (v) => v.peer },
      { key: 'site', value: (v) => v.site },
      { key: 'mesh', value: (v) => v.mesh },
    ],
  }),
}
