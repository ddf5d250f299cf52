/** Tests that a VM which is called armed starts elsewhere, with its settings, when the plug of its host is pulled. */
import { isDeepStrictEqual } from 'node:util'
import type { Chain } from '../chain.ts'
import { POLL_MS, until } from '../operator.ts'
import type { Guest, Vm } from '../shops.ts'

/** The time allowed for a takeover: for the lease to expire, and for the VM and its dependencies to start. */
const TAKEOVER_MS = 60_000

export async function tryArmed(chain: Chain): Promise<void> {
  const { shops, told } = chain
  const called = (await told.vms()).flatMap(({ copy, id }) => (copy?.state === 'armed' ? id : []))
  const armed = [...shops.vms().values()].filter(
    ({ id, record, spec }) =>
      (called.includes(id) || record.pair?.state === 'armed') &&
      record.wanted === 'running' &&
      spec.dependsOn.length === 0,
  )
  if (armed.length === 0) return
  const { host } = shops.world.random('plug').pick(armed)
  const struck = armed.filter((vm) => vm.host === host)
  const guestOf = ({ id }: Vm): Guest | undefined => shops.guests().find(({ vm }) => vm === id)
  chain.strike(host, 'power-cut', 2 * TAKEOVER_MS)
  await until(chain, TAKEOVER_MS, () => struck.every(guestOf))
  for (const vm of struck) told.judge('armed', vm.address, whyFalse(chain, vm, guestOf(vm)))
  chain.endFaults()
  await chain.terminals.sleep(2 * POLL_MS)
}

function whyFalse({ shops }: Chain, vm: Vm, guest: Guest | undefined): string | false {
  if (guest !== undefined)
    return (
      !isDeepStrictEqual(settingsOf(guest), settingsOf(vm)) && `it runs with ${JSON.stringify(guest.spec)}`
    )
  const { node, terms } = shops.vms().get(vm.id)?.host ?? vm.host
  return `it does not run without ${vm.host.terms.name} (${terms.name}: ${node?.context.vms.view(vm.id)?.why})`
}

const settingsOf = ({ spec: { cpus, disks, memoryMiB, nics, tpm } }: Guest | Vm) => ({
  cpus,
  memoryMiB,
  tpm,
  disks: disks.length,
  macs: nics.map(({ mac }) => mac),
})
