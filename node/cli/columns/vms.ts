/** Columns of the `vm` commands. */
import { humanBytes, span } from '../../../protocols/wording/amounts.ts'
import type { LeftBehind } from '../../vm/imports/foreign-vm.ts'
import type { MoveForecast, Range, VmView } from '../../rpc/views.ts'
import type { GuestAddresses } from '../../drivers/guest-access/addresses.ts'
import { describeIncomplete } from '../../vm/incomplete.ts'
import { MARK_ROWS, rowsOf, sizeOf } from '../../vm/vm-marks.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { humanDuration, humanRange } from '../output/human.ts'
import {
  bytes,
  type Column,
  fullName,
  hostOf,
  list,
  mark,
  MIB,
  project,
  rate,
  seen,
  shownAs,
  view,
  type Views,
  WIDE,
} from './column.ts'
import type { Answer } from '../../rpc/operations.ts'
import { STALE_MS } from '../../../protocols/limits.ts'
import { describeLoss } from '../../vm/protection/loss.ts'
import { allDevicesOf } from '../../vm/host-offers.ts'

const tenths = shownAs((value: number) => value.toFixed(1), { right: true })

/** The columns that the rows of marks ask for. */
const MARK_KEYS = [
  ...new Set(MARK_ROWS.values().flatMap(({ column }) => (column ? [column.key] : []))),
].sort()

function markColumn(key: string): Column<VmView> {
  const cellsOf = (v: VmView) =>
    rowsOf(v).flatMap(({ mark: own, row: { column } }) => {
      if (column?.key !== key) return []
      const value = column.value(own)
      return { value, text: column.text?.(own) ?? value }
    })
  return {
    key,
    wide: true,
    isSparse: true,
    value: (v) => cellsOf(v)[0]?.value ?? null,
    text: (v) =>
      cellsOf(v)
        .map(({ text }) => text)
        .join('; ') || '-',
  }
}

const vm = view<VmView>(fullName, [
  'name',
  { key: 'site', value: (v) => v.site, narrow: 6 },
  { key: 'host', value: (v) => v.host, narrow: 7 },
  { key: 'state', value: (v) => v.state, text: (v) => mark(v.state, v) },
  { key: 'wanted', value: (v) => v.wanted, narrow: 1 },
  { key: 'cpus', right: true, value: (v) => (v.limits ?? sizeOf(v)).cpus || null, narrow: 3 },
  bytes('memory', (v) => (v.limits ?? sizeOf(v)).memoryMiB * MIB || null, { narrow: 4 }),
  {
    key: 'age',
    value: (v) => v.createdAt,
    text: (v, nowMs) => (v.createdAt ? humanDuration(nowMs - Date.parse(v.createdAt)) : '-'),
    narrow: 2,
  },
  { ...seen, narrow: 5 },
  {
    key: 'why',
    value: (v) =>
      [v.why, v.incomplete && describeIncomplete(v.incomplete)].filter(Boolean).join('; ') ||
      (v.health?.why ?? ''),
  },
  { key: 'id', wide: true, value: (v) => v.id },
  { key: 'epoch', wide: true, value: (v) => v.epoch },
  { key: 'job', wide: true, value: (v) => v.job },
  tenths('cpu-seconds', (v) => v.cpuSeconds, WIDE),
  bytes('resident', (v) => v.memoryBytes, WIDE),
  { key: 'host-id', wide: true, value: (v) => v.hostId },
  ...(['host', 'site'] as const).map((place) => ({
    key: `${place}-loss`,
    wide: true,
    value: ({ loss }: VmView) => loss?.[place].kind ?? null,
    text: ({ loss }: VmView, nowMs: number) =>
      loss
        ? describeLoss(loss[place], nowMs, humanDuration).replace(/^the |^an | of writes$| amount$/g, '')
        : '-',
  })),
  {
    key: 'safe',
    wide: true,
    isSparse: true,
    value: (v) => v.safeAt ?? v.unprotected?.kind ?? null,
    text: ({ ageMs, safeAt, unprotected }, nowMs) =>
      [
        safeAt && `${humanDuration(nowMs - Date.parse(safeAt))} ago${ageMs > STALE_MS ? ' or later' : ''}`,
        unprotected?.kind,
      ]
        .filter(Boolean)
        .join(', ') || '-',
  },
  ...MARK_KEYS.map(markColumn),
  project,
  {
    key: 'runtime',
    wide: true,
    isSparse: true,
    usual: 'qemu',
    value: (v) => v.runtime ?? 'qemu',
    text: ({ isolation, runtime = 'qemu' }) => (isolation === 'vm' ? `${runtime}/vm` : runtime),
  },
])

/** The data that `vm show` prints. `access` is missing while the VM's host does not answer. */
type Detail = {
  vm: VmView
  spec: VmSpec
  brokenRule?: string
  lastBackup?: string
  queued?: readonly Answer<'job.show'>[]
  networks?: { network: string; address: string }[]
  access?: GuestAddresses & { atNextStart?: string[] }
}

const spanOf = (seconds: number | null): string => (seconds === null ? '-' : span(seconds * 1_000))
const spansOf = (range: Range | null | undefined, seconds: number | null): string =>
  seconds === null ? '-' : humanRange(range, seconds, spanOf)

const reached = ({ addresses, forwards }: GuestAddresses): string =>
  list([
    ...addresses.map(({ address }) => address),
    ...forwards.map(({ address, guestPort, port }) => `${address}:${port} -> ${guestPort}`),
  ])

/** What `vm move --dry-run` shows. The figures are null without a forecast. */
type MovePlan = Record<'vm' | 'from' | 'to' | 'host' | 'mode' | 'guest', string> &
  Record<
    'limit' | 'wireBytes' | 'bytesPerSecond' | 'rounds' | 'seconds' | 'downtimeSeconds',
    number | null
  > & {
    window?: string
    ranges?: MoveForecast['ranges'] | null
  }

export const VMS: Views = {
  vm,
  // The name includes the mesh. Otherwise a script would pass it to the default login, which may have another VM of
  // that name.
  'mesh-vm': view<VmView & { mesh: string }>(
    (each) => `${each.mesh}:${fullName(each)}`,
    ['mesh', ...vm.columns],
  ),
  operation: view<Answer<'vm.plan'>[number]>('vm', ['vm', 'operation', 'why']),
  'vm-detail': view<Detail>(
    ({ vm: { name, site } }) => `${site}/${name}`,
    [
      ...vm.columns.map(({ value, text, ...rest }) => ({
        ...rest,
        value: (v: Detail) => value(v.vm),
        ...(text && { text: (v: Detail, nowMs: number) => text(v.vm, nowMs) }),
      })),
      {
        key: 'at-next-start',
        wide: true,
        value: ({ access }) => list(access?.atNextStart ?? []),
        text: ({ access, vm: { name, site } }) => {
          const keys = access?.atNextStart ?? []
          return keys.length === 0 ? '-' : `${list(keys)}; now: godwit vm restart ${site}/${name}`
        },
      },
      { key: 'addresses', wide: true, value: ({ access }) => (access && reached(access)) ?? null },
      {
        key: 'networks',
        wide: true,
        value: ({ networks = [] }) => list(networks.map((each) => `${each.network} ${each.address}`)),
      },
      {
        key: 'devices',
        wide: true,
        value: ({ spec }) => list(allDevicesOf(spec)),
        text: ({ spec, vm: { deviceFault: fault } }) =>
          `${list(allDevicesOf(spec)) || '-'}${fault ? `; runs without ${fault.device}: ${fault.why}` : ''}`,
      },
      { key: 'tags', wide: true, value: ({ spec }) => list(spec.tags ?? []) },
      { key: 'services', wide: true, value: ({ spec }) => list(spec.services ?? []) },
      {
        key: 'log-in',
        wide: true,
        value: ({ access }) => access?.ssh ?? null,
        // The host's line has a placeholder for the user, whereas `vm ssh` knows the user of a catalog image.
        text: (v, _, isBrief) =>
          isBrief && v.access?.ssh ? `godwit vm ssh ${fullName(v.vm)}` : (v.access?.ssh ?? '-'),
      },
      {
        key: 'qemu-as-root',
        wide: true,
        value: (v) => v.vm.asRoot === true,
        text: ({ vm: { asRoot, host } }) => (asRoot === true ? `yes; why: godwit doctor, on ${host}` : '-'),
      },
    ],
    ({ brokenRule, lastBackup, queued, spec }) => ({
      ...(lastBackup && { 'last known backup': lastBackup }),
      ...(queued && { queued: queued.map(({ id, phase, state }) => `${id} ${state}, ${phase}`) }),
      ...(brokenRule && { 'broken-rule': brokenRule }),
      spec,
    }),
  ),
  'user-data': view<{ userData: string }>('userData', [{ key: 'user-data', value: (v) => v.userData }]),
  'vm-placement': view<Answer<'vm.create'>>('name', [
    'name',
    { key: 'host', value: (v) => v.host, text: hostOf },
    'epoch',
    'id',
  ]),
  'vm-import': {
    ...view<Answer<'vm.create'>>('name', [
      { key: 'name', value: (v) => v.name, isInLastLine: true },
      { key: 'host', value: (v) => v.host, isInLastLine: true },
      'id',
    ]),
    sections: ({ leftBehind }: { leftBehind: readonly LeftBehind[] }) => ({
      'left behind': leftBehind.map(({ key, why }) => [key, why]),
    }),
  },
  'compose-import': view<{ name: string }>('name', ['name']),
  'vm-changed': view<Answer<'vm.set'>>('name', [
    'name',
    'state',
    { key: 'changed-now', value: (v) => v.atOnce.join(' ') },
    { key: 'at-next-start', value: (v) => v.atNextStart.join(' ') },
    { key: 'id', wide: true, value: (v) => v.id },
  ]),
  'vm-deleted': view<{ id: string; name: string }>('id', ['id', 'name']),
  'move-forecast': view<MoveForecast>('host', [
    'host',
    { key: 'sends', value: (v) => v.wireBytes, text: (v) => humanBytes(v.wireBytes) },
    { key: 'takes', value: (v) => v.seconds, text: (v) => spanOf(v.seconds) },
    { key: 'downtime', value: (v) => v.downtimeSeconds, text: (v) => spanOf(v.downtimeSeconds) },
  ]),
  'move-plan': view<MovePlan>('vm', [
    'vm',
    'from',
    'to',
    'host',
    'mode',
    rate('limit', (v) => v.limit, { right: false }),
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
    'rounds',
    rate('link', (v) => v.bytesPerSecond, { right: false }),
  ]),
}
