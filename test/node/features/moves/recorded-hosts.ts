/**
 * Real hosts with KVM. test/fixtures/qemu/hosts.json has what their QEMUs answered to `query-cpu-model-expansion` and
 * `query-cpu-definitions`, and the address bits of their CPUID, as the libvirt project recorded them (tests/cputestdata of libvirt 9.0).
 * Aliases and the features of VMX are left out.
 */
import type { Engine, Platform } from '../../../../protocols/move/messages.ts'
import hosts from '../../../fixtures/qemu/hosts.json' with { type: 'json' }

export type Recorded = keyof typeof hosts
export const RECORDED = Object.keys(hosts) as Recorded[]

const words = (text: string): string[] => (text === '' ? [] : text.split(' '))

export function platformOf(name: Recorded, version = '10.0.0'): Platform {
  const { addressBits, features, models, vendor } = hosts[name]
  return {
    driver: 'kvm',
    version,
    machines: ['pc-q35-7.2'],
    cpu: { model: 'max', vendor, addressBits, features: words(features) },
    models: Object.fromEntries(Object.entries<string>(models).map(([model, lacks]) => [model, words(lacks)])),
  }
}

/** A guest on that host: with `--cpu-model host`, unless `cpu` says what it has instead. */
export function guestOn(name: Recorded, cpu: Partial<Platform['cpu']> = {}): Required<Omit<Engine, 'cards'>> {
  const { driver, version, cpu: best } = platformOf(name)
  return { driver, version, machine: 'pc-q35-7.2', cpu: { ...best, model: 'host', ...cpu } }
}
