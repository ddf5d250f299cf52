/** Columns of `login` and of the `operator` and `signer` commands. */
import type { OperatorView } from '../../rpc/operations/operators.ts'
import type { SignerView } from '../../rpc/operations/signers.ts'
import { seen, time, view, type Views } from './column.ts'

export const OPERATORS: Views = {
  operator: view<OperatorView>('name', [
    'name',
    time('since', (v) => v.since),
    { key: 'admitted-by', value: (v) => v.admittedBy },
    seen,
    { key: 'id', wide: true, value: (v) => v.id },
    'role',
    { key: 'project', value: (v) => v.project ?? '', text: (v) => v.project ?? 'all' },
    { key: 'site', value: (v) => v.site ?? '', text: (v) => v.site ?? 'all' },
    { ...time<OperatorView>('ends', (v) => v.endsAt ?? ''), wide: true, isSparse: true, usual: '' },
  ]),
  signer: view<SignerView>('fingerprint', [
    'site',
    'fingerprint',
    { key: 'missing-on', value: (v) => v.missingOn.join(',') },
    { key: 'key', wide: true, value: (v) => v.key },
  ]),
  'signer-key': view<Pick<SignerView, 'fingerprint' | 'key'>>('key', ['fingerprint', 'key']),
  login: view<Record<'name' | 'peer' | 'operator' | 'id', string>>('name', [
    'name',
    'peer',
    'operator',
    'id',
  ]),
  'operator-login': view<{ mesh: string; name: string; peers: number }>('name', ['name', 'mesh', 'peers']),
}
