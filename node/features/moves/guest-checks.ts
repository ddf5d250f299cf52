/** Runs the checks of `vm move --check` for the source, which watches the VM (node/features/moves/host/checking.ts). */
import { refuse } from '../../../protocols/outcome.ts'
import { suspend } from '../../base/routine.ts'
import { guestOf } from '../vms/access.ts'
import type { Handlers } from './context.ts'

export const GUEST_CHECKS = {
  /** Runs the checks once, on the VM's new host. */
  *'guest.check'(context, { params }) {
    const { agreement, config, ports, vms } = context
    const { checks, name } = params
    const vm = agreement.site.state.vms[name]
    if (vm === undefined || vm.host !== config.identity.peer)
      refuse({ code: 'NOT_FOUND', what: 'VM', name: vm?.name ?? name })
    if (vm.wanted !== 'running')
      refuse({ code: 'ILLEGAL_STATE', vm: vm.name, state: 'stopped', wanted: 'checked' })
    if (!vms.runs(name)) {
      const why = vms.view(name)?.why ?? ''
      return { results: checks.map(() => `its guest does not run${why && `: ${why}`}`) }
    }
    const guest = guestOf(context, vm)
    return { results: yield* suspend<string[]>((resume) => ports.guestAccess.check(guest, checks, resume)) }
  },
} satisfies Handlers
