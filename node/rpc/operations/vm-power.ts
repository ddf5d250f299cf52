/** Operations that start, stop, pause and restart guests (operations.ts). */
import { z } from 'zod'
import { vmView } from '../views.ts'
import { named, onVm, type Rows } from './row.ts'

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
    changes: true,
    ...onVm,
  },
  'vm.stop': {
    params: named.extend({ kill: z.boolean().default(false) }),
    answer: vmView,
    kind: 'vm',
    changes: true,
    ...onVm,
  },
  'vm.restart': {
    params: named.extend({ kill: z.boolean().default(false) }),
    answer: vmView,
    kind: 'vm',
    changes: true,
    ...onVm,
  },
  'vm.reset': { params: named, answer: vmView, kind: 'vm', changes: true, ...onVm },
  'vm.pause': { params: named, answer: vmView, kind: 'vm', changes: true, ...onVm },
  'vm.resume': { params: named, answer: vmView, kind: 'vm', changes: true, ...onVm },
} as const satisfies Rows
