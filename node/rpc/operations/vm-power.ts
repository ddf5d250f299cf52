/** Operations that start, stop, pause and restart guests (operations.ts). */
import { z } from 'zod'
import { vmView } from '../views.ts'
import { pauseVm, resetVm, restartVm, resumeVm, startVm, stopVm } from '../../api/vms/power.ts'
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
    run: startVm,
  },
  'vm.stop': {
    params: named.extend({ kill: z.boolean().default(false) }),
    answer: vmView,
    kind: 'vm',
    changes: true,
    ...onVm,
    run: stopVm,
  },
  'vm.restart': {
    params: named.extend({ kill: z.boolean().default(false) }),
    answer: vmView,
    kind: 'vm',
    changes: true,
    ...onVm,
    run: restartVm,
  },
  'vm.reset': { params: named, answer: vmView, kind: 'vm', changes: true, ...onVm, run: resetVm },
  'vm.pause': { params: named, answer: vmView, kind: 'vm', changes: true, ...onVm, run: pauseVm },
  'vm.resume': { params: named, answer: vmView, kind: 'vm', changes: true, ...onVm, run: resumeVm },
} as const satisfies Rows
