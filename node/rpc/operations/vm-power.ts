/** Operations that start, stop, pause and restart guests (operations.ts). */
import { vmView } from '../views.ts'
import { changesVm, flag, named, type Rows } from './row.ts'

const power = { params: named, answer: vmView, kind: 'vm', ...changesVm } as const
const ending = { ...power, params: named.extend({ kill: flag }) } as const

export const VM_POWER = {
  'vm.start': {
    ...power,
    params: named.extend({
      force: flag.describe(
        'the operator is certain that the VM runs on no other host, although no log confirms it',
      ),
    }),
    isRepeatable: true,
  },
  'vm.stop': { ...ending, isRepeatable: true },
  'vm.restart': ending,
  'vm.reset': power,
  'vm.pause': power,
  'vm.resume': power,
} as const satisfies Rows
