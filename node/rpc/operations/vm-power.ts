/** Operations that start, stop, pause and restart guests (operations.ts). */
import { z } from 'zod'
import { vmView } from '../views.ts'
import { changesVm, flag, named, onVm, type Rows } from './row.ts'

const power = { params: named, answer: vmView, kind: 'vm', ...changesVm } as const
const ending = { ...power, params: named.extend({ kill: flag }) } as const

const boot = z.enum(['cdrom', 'network']).optional().describe('what the guest boots from, this time only')

export const VM_POWER = {
  'vm.start': {
    ...power,
    params: named.extend({
      force: flag.describe(
        'the operator is certain that the VM runs on no other host, although no log confirms it',
      ),
      boot,
    }),
    isRepeatable: true,
  },
  'vm.stop': { ...ending, isRepeatable: true },
  'vm.restart': { ...ending, params: ending.params.extend({ boot }) },
  /** Tells whether a container's process has run between two moments, which decides whether an update can be taken back. */
  'vm.runs': {
    params: named,
    answer: z.object({
      mark: z.string().describe('changes with each start in which a process of the container may have run'),
    }),
    kind: 'vm-runs',
    changes: false,
    ...onVm,
  },
  'vm.reset': power,
  'vm.pause': power,
  'vm.resume': power,
} as const satisfies Rows
