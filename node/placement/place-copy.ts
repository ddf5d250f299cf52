/** Chooses the standby of a VM: a host that the rule names before another one, and one that can run the VM before one that can only store it. */
import { spelled } from '../../protocols/phrases.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { SiteVm } from '../state/site.ts'
import type { Host } from './filters.ts'
import { requestOf } from './hosts.ts'
import { place } from './place.ts'

export function placeCopy(
  vm: SiteVm,
  hosts: readonly Host[],
  { preferred }: { readonly preferred: readonly PeerId[] },
): { host: PeerId } | { why: string } {
  const whole = requestOf(vm)
  const [named, others] = [hosts.filter(({ id }) => preferred.includes(id)), hosts]
  const attempts = [named, others].flatMap((some) =>
    [whole, { ...whole, cpus: 0, memoryMiB: 0 }].map((request) => place(request, some)),
  )
  const [found, last] = [attempts.find(({ ok }) => ok), attempts.at(-1)]
  if (found?.ok) return { host: found.host }
  const able = hosts.filter(({ capacity }) => capacity.driver !== 'none').map(({ name }) => name)
  const reasons = last?.ok === false ? last.reasons.filter(({ host }) => able.includes(host)) : []
  const why = reasons.map(({ host, why: words }) => `${host} ${spelled(words)}`).join('; ')
  return { why: why === '' ? 'its site has no other host' : `no host can hold its copy: ${why}` }
}
