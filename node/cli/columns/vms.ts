/** Columns of the `vm` commands. */
import type { MoveForecast, Range, VmView } from '../../rpc/views.ts'
import type { GuestAddresses } from '../../guest-access/addresses.ts'
import { sizeOf } from '../../vm/vm-marks.ts'
import type { VmSpec } from '../../vm/spec.ts'
import { humanBytes, humanDuration, humanRange, humanSeconds } from '../human.ts'
import { list, mark, memory, seen, type View, view } from './column.ts'

const vm: View<VmView> = {
  name: ({ name, site }) => `${site}/${name}`,
  columns: [
    { key: 'name', value: (v) => v.name },
    { key: 'site', value: (v) => v.site, narrow: 6 },
    { key: 'host', value: (v) => v.host, narrow: 7 },
    { key: 'state', value: (v) => v.state, text: (v) => mark(v.state, v) },
    { key: 'wanted', value: (v) => v.wanted, narrow: 1 },
    { key: 'cpus', right: true, value: (v) => sizeOf(v).cpus, narrow: 3 },
    { ...memory, value: (v) => memory.value(sizeOf(v)), text: (v) => memory.text(sizeOf(v)), narrow: 4 },
    {
      key: 'age',
      // An older peer does not send it.
      value: (v) => v.createdAt ?? null,
      text: (v, nowMs) => (v.createdAt ? humanDuration(nowMs - Date.parse(v.createdAt)) : '-'),
      narrow: 2,
    },
    { ...seen, narrow: 5 },
    { key: 'why', value: (v) => v.why },
    { key: 'id', wide: true, value: (v) => v.id },
    { key: 'epoch', wide: true, value: (v) => v.epoch },
    { key: 'job', wide: true, value: (v) => v.job },
    {
      key: 'cpu-seconds',
      wide: true,
      right: true,
      value: (v) => v.cpuSeconds,
      text: (v) => (v.cpuSeconds === null ? '-' : v.cpuSeconds.toFixed(1)),
    },
    {
      key: 'resident',
      wide: true,
      right: true,
      value: (v) => v.memoryBytes,
      text: (v) => (v.memoryBytes === null ? '-' : humanBytes(v.memoryBytes)),
    },
    { key: 'host-id', wide: true, value: (v) => v.hostId },
  ],
}

/** `access` is missing while the host does not answer. */
type Detail = { vm: VmView; spec: VmSpec; access?: GuestAddresses & { atNextStart?: string[] } }

const spanOf = (seconds: number | null): string => (seconds === null ? '-' : humanSeconds(seconds * 1_000))
const spansOf = (range: Range | null | undefined, seconds: number | null): string =>
  seconds === null ? '-' : humanRange(range, seconds, spanOf)

const reached = ({ addresses, forwards }: GuestAddresses): string =>
  list([
    ...addresses.map(({ address }) => address),
    ...forwards.map(({ address, guestPort, port }) => `${address}:${port} -> ${guestPort}`),
  ])

type Changed = { id: string; name: string; state: string; atOnce: string[]; atNextStart: string[] }
type Placement = { id: string; name: string; host: string; epoch: string }

/** By the `kind` of an envelope. */
export const VMS: Readonly<Record<string, View>> = {
  vm: view(vm),
  operation: view<{ vm: string; operation: string; why: string }>({
    name: ({ vm }) => vm,
    columns: [
      { key: 'vm', value: (v) => v.vm },
      { key: 'operation', value: (v) => v.operation },
      { key: 'why', value: (v) => v.why },
    ],
  }),
  'vm-detail': view<Detail>({
    name: ({ vm: { name, site } }) => `${site}/${name}`,
    more: ({ spec }) => ({ spec }),
    columns: [
      ...vm.columns.map(({ value, text, ...rest }) => ({
        ...rest,
        value: (v: Detail) => value(v.vm),
        ...(text && { text: (v: Detail, nowMs: number) => text(v.vm, nowMs) }),
      })),
      {
        key: 'at-next-start',
        wide: true,
        value: ({ access }) => list(access?.atNextStart ?? []),
        text: ({ access, vm: { name } }) => {
          const keys = access?.atNextStart ?? []
          return keys.length === 0 ? '-' : `${list(keys)}; now: godwit vm restart ${name}`
        },
      },
      { key: 'addresses', wide: true, value: ({ access }) => (access && reached(access)) ?? null },
      { key: 'log-in', wide: true, value: ({ access }) => access?.ssh ?? null },
      {
        key: 'qemu-as-root',
        wide: true,
        value: (v) => v.vm.asRoot === true,
        text: ({ vm: { asRoot, host } }) => (asRoot === true ? `yes; why: godwit doctor, on ${host}` : '-'),
      },
    ],
  }),
  'user-data': view<{ userData: string }>({
    name: ({ userData }) => userData,
    columns: [{ key: 'user-data', value: (v) => v.userData }],
  }),
  'vm-placement': view<Placement>({
    name: ({ name }) => name,
    columns: [
      { key: 'name', value: (v) => v.name },
      { key: 'host', value: (v) => v.host },
      { key: 'epoch', value: (v) => v.epoch },
      { key: 'id', value: (v) => v.id },
    ],
  }),
  'vm-changed': view<Changed>({
    name: ({ name }) => name,
    columns: [
      { key: 'name', value: (v) => v.name },
      { key: 'state', value: (v) => v.state },
      { key: 'changed-now', value: (v) => v.atOnce.join(' ') },
      { key: 'at-next-start', value: (v) => v.atNextStart.join(' ') },
      { key: 'id', wide: true, value: (v) => v.id },
    ],
  }),
  // An older peer sends only the id.
  'vm-deleted': view<{ id: string; name?: string }>({
    name: ({ id }) => id,
    columns: [
      { key: 'id', value: (v) => v.id },
      { key: 'name', value: (v) => v.name ?? '' },
    ],
  }),
  'move-forecast': view<MoveForecast>({
    name: ({ host }) => host,
    columns: [
      { key: 'host', value: (v) => v.host },
      { key: 'sends', value: (v) => v.wireBytes, text: (v) => humanBytes(v.wireBytes) },
      { key: 'takes', value: (v) => v.seconds, text: (v) => spanOf(v.seconds) },
      { key: 'downtime', value: (v) => v.downtimeSeconds, text: (v) => spanOf(v.downtimeSeconds) },
    ],
  }),
  'move-plan': view<{
    vm: string
    from: string
    to: string
    host: string
    mode: string
    limit: number | null
    guest: string
    window?: string
    wireBytes: number | null
    bytesPerSecond: number | null
    rounds: number | null
    seconds: number | null
    downtimeSeconds: number | null
    ranges?: MoveForecast['ranges'] | null
  }>({
    name: ({ vm }) => vm,
    columns: [
      { key: 'vm', value: (v) => v.vm },
      { key: 'from', value: (v) => v.from },
      { key: 'to', value: (v) => v.to },
      { key: 'host', value: (v) => v.host },
      { key: 'mode', value: (v) => v.mode },
      {
        key: 'limit',
        value: (v) => v.limit,
        text: (v) => (v.limit === null ? '-' : `${humanBytes(v.limit)}/s`),
      },
      {
        key: 'guest',
        value: (v) => (v.window === undefined ? v.guest : `${v.guest}; changes hosts at ${v.window}`),
      },
      {
        key: 'sends',
        value: (v) => v.wireBytes,
        text: (v) => (v.wireBytes === null ? '-' : humanRange(v.ranges?.wireBytes, v.wireBytes, humanBytes)),
      },
      { key: 'takes', value: (v) => v.seconds, text: (v) => spansOf(v.ranges?.seconds, v.seconds) },
      {
        key: 'downtime',
        value: (v) => v.downtimeSeconds,
        text: (v) => spansOf(v.ranges?.downtimeSeconds, v.downtimeSeconds),
      },
      { key: 'rounds', value: (v) => v.rounds },
      {
        key: 'link',
        value: (v) => v.bytesPerSecond,
        text: (v) => (v.bytesPerSecond === null ? '-' : `${humanBytes(v.bytesPerSecond)}/s`),
      },
    ],
  }),
}
