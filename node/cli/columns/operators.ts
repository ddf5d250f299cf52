/** Columns of `login` and of the `operator` commands. */
import type { OperatorView } from '../../rpc/operations/operators.ts'
import { humanTime } from '../human.ts'
import { seen, type View, view } from './column.ts'

/** By the `kind` of an envelope. */
export const OPERATORS: Readonly<Record<string, View>> = {
  operator: view<OperatorView>({
    name: ({ name }) => name,
    columns: [
      { key: 'name', value: (v) => v.name },
      { key: 'since', value: (v) => v.since, text: (v, nowMs) => humanTime(v.since, nowMs) },
      { key: 'admitted-by', value: (v) => v.admittedBy },
      seen,
      { key: 'id', wide: true, value: (v) => v.id },
    ],
  }),
  'operator-login': view<{ mesh: string; name: string; peers: number }>({
    name: ({ name }) => name,
    columns: [
      { key: 'name', value: (v) => v.name },
      { key: 'mesh', value: (v) => v.mesh },
      { key: 'peers', value: (v) => v.peers },
    ],
  }),
}
