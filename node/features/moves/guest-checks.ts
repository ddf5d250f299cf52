/** Runs the checks of `vm move --check` for the source, which watches the VM (node/features/moves/host/checking.ts). */
import type { HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { guestOf } from '../vms/access.ts'

export const GUEST_CHECKS = {
  /** On the VM's new host. */
  'guest.check'(context, { params, done }) {
    const { agreement, config, ports, vms } = context
    const { checks, name } = params
    const vm = agreement.site.state.vms[name]
    if (vm === undefined || vm.host !== config.identity.peer)
      return refuse({ code: 'NOT_FOUND', what: 'VM', name: vm?.name ?? name })
    if (vm.wanted !== 'running')
      return refuse({ code: 'ILLEGAL_STATE', vm: vm.name, state: 'stopped', wanted: 'checked' })
    const answer = (results: string[]): void => done({ ok: true, value: { results } })
    if (!vms.runs(name)) {
      const why = vms.view(name)?.why ?? ''
      return answer(checks.map(() => `its guest does not run${why && `: ${why}`}`))
    }
    ports.guestAccess.check(guestOf(context, vm), checks, answer)
  },
} satisfies HandlersCb
