/**
 * Detects the firmware, CPU features and bridges that this host can offer to QEMU guests. Placement depends on them, so
 * each load sample of the host reads them again.
 */
import { existsSync } from 'node:fs'
import { machine } from 'node:os'
import { HOST_BRIDGES_MAX } from '../../../protocols/limits.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { textOf } from '../../base/files.ts'
import { deniedBridges, filtersVlans, hostBridges } from '../network/bridges.ts'
import { networkAbilities } from '../network/linux/needs.ts'
import { installedFirmware } from './firmware/firmware.ts'
import { levelsWith } from '../../vm/cpu-levels.ts'
import { installedArchs } from './architectures.ts'
import { missingTools, TPM_TOOLS } from '../common/tools.ts'

/** Returns the x86-64 CPU levels according to /proc/cpuinfo. They are used until the probe of QEMU has finished. */
function levelsOfHost(): string[] {
  const flags = /^flags\s*:(.*)$/m.exec(textOf('/proc/cpuinfo'))?.[1]?.split(' ') ?? []
  // A host without x86 flags has another architecture. It emulates x86-64 guests, with all features except AVX-512.
  if (flags.length === 0) return levelsWith((feature) => !feature.startsWith('avx512'))
  return levelsWith((feature) => flags.includes(feature.replace(/[.-]/, '_')))
}

/** Returns the path of virtiofsd. QEMU brings it up to version 7.2, and it is a package of its own since. */
export const findVirtiofsd = (): string | undefined =>
  process.getuid?.() === 0
    ? ['/usr/libexec/virtiofsd', '/usr/lib/qemu/virtiofsd'].find((path) => existsSync(path))
    : undefined

/** Returns the virtual hardware that this host can provide, under the names that node/placement/needs.ts uses. */
const hardwareOfHost = (): string[] => [
  ...installedArchs(),
  ...(installedFirmware({ arch: 'arm64' }) ? ['arm64-uefi'] : []),
  ...(installedFirmware({ secureBoot: true }) ? ['secure-boot'] : []),
  ...(missingTools(TPM_TOOLS).length === 0 ? ['tpm'] : []),
  ...(findVirtiofsd() ? ['virtiofs'] : []),
]

/**
 * Returns the abilities that this host publishes for placement.
 * @param features The CPU features that guests can have. Under emulation they differ from the features of the host's
 * CPU, and KVM may offer fewer.
 */
export function hostAbilities(features: readonly string[] | undefined): Abilities {
  const bridges = hostBridges().slice(0, HOST_BRIDGES_MAX)
  const denied = deniedBridges(bridges)
  const cpuLevels =
    features === undefined ? (levels ??= levelsOfHost()) : levelsWith((each) => features.includes(each))
  return {
    machines: [1, 2, 3, 4, 5],
    uefi: installedFirmware() !== undefined,
    v2: cpuLevels.length > 0,
    cpuLevels,
    bridges,
    ...(denied.length > 0 && { deniedBridges: denied }),
    vlans: bridges.filter(filtersVlans),
    arch: machine(),
    hardware: hardwareOfHost(),
    networks: networkAbilities(),
  }
}
let levels: string[] | undefined
