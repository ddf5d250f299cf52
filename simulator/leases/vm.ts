/** Defines the only VM of the lease model. */
import { specNamed } from '../operators.ts'

export const VM = {
  id: 'leasesim-01ARZ3NDEKTSV4RRFFQ69G5FAV',
  name: 'web',
  spec: JSON.stringify({ ...specNamed('web'), disks: [] }),
  disks: [],
  wanted: 'running' as const,
}
