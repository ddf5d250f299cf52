/** Commands that start, stop, pause and restart guests. */
import { type Command, instead } from '../../command.ts'
import type { Values, Words } from '../../invocation.ts'
import { YES } from '../../input/confirmation.ts'
import { VMS } from '../arguments.ts'
import { QUEUE_FLAGS } from '../../queue.ts'
import type { VmView } from '../../../rpc/views.ts'
import { hostOf } from '../../columns/column.ts'

const KILL = { flags: '--kill', summary: 'power it off at once, without a shutdown of the guest' }
const BOOT = {
  flags: '--boot <device>',
  summary: 'boot from this once; the guest reboots as usual',
  choices: ['cdrom', 'network'],
}
const HOST_AWAY =
  'While its host does not answer, the command is recorded for when the host is back, and the exit status is 5.'

const adviseKill =
  (verb: string) =>
  ({ vm }: Words, { kill }: Values): string | undefined =>
    kill === true ? undefined : `if the guest does not react: godwit vm ${verb} ${vm} --kill`

const VM_STATE = instead<VmView>((vm) => `${vm.name} is ${vm.state} on ${hostOf(vm)}`)

export const VM_POWER_COMMANDS: readonly Command[] = [
  {
    name: 'vm start',
    group: 'Power',
    summary: 'Start a VM and keep it running, also after a reboot of its host',
    about:
      `${HOST_AWAY} ` +
      'An armed VM waits while its site has no majority, and after `godwit peer replace` a VM starts only once its group confirms ' +
      'that it belongs to this host. If you know that it runs on no other host, use --force.',
    arguments: [VMS],
    options: [
      {
        flags: '--force',
        summary: 'start it without confirmation: you are certain that it runs on no other host',
      },
      BOOT,
      { ...YES, summary: 'with --force, do not ask at a terminal; a script is only warned' },
      ...QUEUE_FLAGS,
    ],
    force: { risk: 'A VM that another host has taken over would run twice.', question: 'Start it by force?' },
    examples: [
      ['vm start web', 'wait until it runs'],
      ['vm start web db', 'two VMs at once'],
      ['vm start web --force', 'when it waits for hosts that you know to be off'],
    ],
    ending: VM_STATE,
    timeout: '2m',
    method: 'vm.start',
    waits: true,
    kind: 'vm',
    params: ({ vm }, { boot, force }) => ({ name: vm, boot, ...(force === true && { force }) }),
  },
  {
    name: 'vm stop',
    group: 'Power',
    summary: 'Shut down a VM and keep it off, also after a reboot of its host',
    about: HOST_AWAY,
    arguments: [VMS],
    options: [KILL, ...QUEUE_FLAGS],
    examples: [
      ['vm stop web', 'ask the guest to shut down, and wait until it has'],
      ['vm stop web --kill', 'when the guest does not react'],
      ['vm stop hill/web --queue --expires 2d', 'also if its site is cut off'],
    ],
    ending: VM_STATE,
    timeout: '2m',
    method: 'vm.stop',
    waits: true,
    kind: 'vm',
    params: ({ vm }, { kill }) => ({ name: vm, kill: kill === true }),
    ifSlow: adviseKill('stop'),
    async check(session, vm) {
      if (vm.siteFailover === undefined) return
      const { warnIfStillArmed } = await import('../../waits/site-failover.ts')
      await warnIfStillArmed(session, vm)
    },
  },
  {
    name: 'vm restart',
    group: 'Power',
    summary: 'Shut down a VM and start it again; start it if it is off',
    about: 'A changed spec takes effect. To restart the guest without that, use `godwit vm reset`.',
    arguments: [VMS],
    options: [KILL, BOOT],
    examples: [
      ['vm restart web', 'ask the guest to shut down, and start it again'],
      ['vm restart web --boot cdrom', 'from its rescue disc, this time only'],
      ['vm restart web --kill', 'when the guest does not react'],
    ],
    ending: instead<VmView>((vm) => `${vm.name} was restarted on ${hostOf(vm)}`),
    timeout: '2m',
    method: 'vm.restart',
    waits: true,
    kind: 'vm',
    params: ({ vm }, { boot, kill }) => ({ name: vm, boot, ...(kill === true && { kill }) }),
    ifSlow: adviseKill('restart'),
  },
  {
    name: 'vm reset',
    group: 'Power',
    summary: 'Press the reset button of a VM',
    about:
      'The guest boots at once, also a paused one, without a shutdown: it may lose what it has not written to its disk.',
    arguments: [VMS],
    examples: [['vm reset web', 'when the guest hangs']],
    ending: instead<VmView>(({ name }) => `${name} was reset`),
    timeout: '30s',
    method: 'vm.reset',
    kind: 'vm',
  },
  {
    name: 'vm pause',
    group: 'Power',
    summary: 'Freeze a VM; its memory stays on its host',
    about: 'It stays paused until `godwit vm resume` or `godwit vm start`, or until its host reboots.',
    arguments: [VMS],
    examples: [['vm pause web', 'stop its processors']],
    ending: VM_STATE,
    timeout: '30s',
    method: 'vm.pause',
    kind: 'vm',
  },
  {
    name: 'vm resume',
    group: 'Power',
    summary: 'Continue a paused VM, or wake one that is asleep',
    arguments: [VMS],
    examples: [['vm resume web', 'continue where it was paused']],
    ending: VM_STATE,
    timeout: '30s',
    method: 'vm.resume',
    kind: 'vm',
  },
]
