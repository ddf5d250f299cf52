/** Operations that start, stop, pause and restart guests (operations.ts). */
import { z } from 'zod'
import { vmView } from '../views.ts'
import { changesVm, named, type Rows } from './row.ts'

export const VM_POWER = {
  'vm.start': {
    params: named.extend({
      force: z
        .boolean()
        .default(false)
        .describe('the operator is certain that the VM runs on no other host, although no log confirms it'),
    }),
    answer: vmView,
    kind: 'vm',
    ...changesVm,
    isRepeatable: true,
  },
  'vm.stop': {
    params: named.extend({ kill: z.boolean().default(false) }),
    answer: vmView,
    kind: 'vm',
    ...changesVm,
    isRepeatable: true,
  },
  'vm.restart': {
    params: named.extend({ kill: z.boolean().default(false) }),
    answer: vmView,
    kind: 'vm',
    ...changesVm,
  },
  'vm.reset': { params: named, answer: vmView, kind: 'vm', ...changesVm },
  'vm.pause': { params: named, answer: vmView, kind: 'vm', ...changesVm },
  'vm.resume': { params: named, answer: vmView, kind: 'vm', ...changesVm },
} as const satisfies Rows
