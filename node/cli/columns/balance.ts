/** Columns of `plan`, `rebalance` and the `policy` commands. */
import type { BalanceView, PolicyView, ReplayView } from '../../rpc/operations/balance.ts'
import { humanDuration } from '../output/human.ts'
import { bytes, count, shownAs, view, type Views } from './column.ts'

const hours = shownAs((value: number) => (value === 0 ? '0' : humanDuration(value * 3_600_000)), {
  right: true,
})

export const BALANCE: Views = {
  plan: view<BalanceView>('id', ['site', 'id', 'mode']),
  'plan-step': view<BalanceView['steps'][number]>('name', [
    { key: 'step', value: (v) => v.kind },
    'name',
    'from',
    'to',
    bytes('cost', (v) => (v.kind === 'move' ? v.costBytes : null)),
    {
      key: 'gain',
      value: (v) => v.gain,
      text: (v) =>
        v.gain === 0
          ? '-'
          : `${Number(v.gain.toPrecision(2))} ${v.gain === 1 ? v.gainUnit.replace(/s\b/, '') : v.gainUnit}`,
    },
    'reason',
  ]),
  policy: view<PolicyView>('version', [
    'site',
    'version',
    { key: 'mode', value: (v) => v.effective.mode ?? '' },
  ]),
  'policy-replay': view<ReplayView>('policy', [
    'policy',
    hours('history', (v) => v.hours),
    count('moves', (v) => v.moves),
    bytes('moved', (v) => v.movedBytes),
    {
      key: 'cpu-unmet',
      right: true,
      value: (v) => v.unmetCpuShare,
      text: (v) => `${(100 * v.unmetCpuShare).toFixed(2)}%`,
    },
    hours('overloaded', (v) => v.overloadedHours),
    hours('asleep', (v) => v.asleepHours),
    count('wakes', (v) => v.wakes),
  ]),
}
