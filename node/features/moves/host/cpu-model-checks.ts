/**
 * Checks whether a host can start a VM with the CPU model of its spec. CPU levels and the base model are compared
 * earlier, with what hosts publish (node/placement/needs.ts).
 */
import type { Platform } from '../../../../protocols/move/messages.ts'
import type { Words } from '../../../../protocols/wording/phrases.ts'
import { addressBitsOf } from '../../../vm/address-bits.ts'
import { BASE_MODEL, CPU_LEVELS, LEVELS_SINCE_LAYOUT, listFeatures } from '../../../vm/cpu-levels.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'

/** The feature that QEMU reports as missing for the CPU model `host` when guests are emulated. */
const KVM = 'kvm'
/**
 * The features for nested virtualization. QEMU may list them as missing, but removes them from every named model under
 * KVM, so they are ignored.
 */
const NESTED = ['svm', 'npt', 'nrip-save']

/**
 * Returns why a host cannot provide the VM's CPU. Before machine layout 3, QEMU drops the features that a host lacks,
 * so a guest may never have had its whole model. Such a guest only must not lose further features.
 *
 * @param from The platform of the VM's current host, if it is known.
 */
export function whyNoCpu(spec: VmSpec, host: Platform | undefined, from?: Platform): Words | undefined {
  if (host === undefined) return undefined
  const { cpuModel: model, machine = 1 } = spec
  const wanted = addressBitsOf(spec) ?? 0
  const has = host.cpu.addressBits
  if (wanted > has) return { say: 'few-address-bits', wanted, has }
  if (model === BASE_MODEL || CPU_LEVELS.has(model)) return undefined
  const lacking = lackingOf(host, model)
  if (lacking === undefined) return { say: 'no-cpu-model', model, version: host.version }
  if (lacking.includes(KVM)) return { say: 'lacks-features', model, features: 'KVM' }
  const spared = machine >= LEVELS_SINCE_LAYOUT ? [] : ((from && lackingOf(from, model)) ?? lacking)
  const lost = lacking.filter((feature) => !spared.includes(feature) && !NESTED.includes(feature))
  return lost.length === 0 ? undefined : { say: 'lacks-features', model, features: listFeatures(lost) }
}

/** Returns the platform with its list of CPU models reduced to the given model. */
export function forModel(host: Platform, model: string): Platform {
  const lacking = lackingOf(host, model)
  return { ...host, models: lacking === undefined ? {} : { [model]: lacking } }
}

const lackingOf = ({ models }: Platform, model: string): string[] | undefined =>
  models === undefined ? [] : Object.hasOwn(models, model) ? models[model] : undefined
