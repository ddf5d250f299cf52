/** What QEMU's guests can have on this host: firmware, CPU features, bridges. Placement depends on these, so each sample reads them again. */
import { machine } from 'node:os'
import { HOST_BRIDGES_MAX } from '../../../protocols/limits.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { textOf } from '../../base/files.ts'
import { filtersVlans, hostBridges } from '../network/bridges.ts'
import { networkAbilities } from '../network/linux/needs.ts'
import { installedFirmware } from './firmware.ts'
import { levelsWith } from '../../vm/cpu-levels.ts'
import { installedArchs } from './architectures.ts'
import { missingTools, TPM_TOOLS } from '../common/tools.ts'

/** By what Linux says of the CPU, until QEMU has answered. */
function levelsOfHost(): string[] {
  const flags = /^flags\s*:(.*)$/m.exec(textOf('/proc/cpuinfo'))?.[1]?.split(' ') ?? []
  // Another architecture emulates its guests.
  if (flags.length === 0) return levelsWith((feature) => !feature.startsWith('avx512'))
  return levelsWith((feature) => flags.includes(feature.replace(/[.-]/, '_')))
}

/** By the names in node/placement/needs.ts. */
const hardwareOfHost = (): string[] => [
  ...installedArchs(),
  ...(installedFirmware({ arch: 'arm64' }) ? ['arm64-uefi'] : []),
  ...(installedFirmware({ secureBoot: true }) ? ['secure-boot'] : []),
  ...(missingTools(TPM_TOOLS).length === 0 ? ['tpm'] : []),
]

/** @param features Those that guests can have. Emulation has others than the host's CPU, and KVM may have fewer. */
export function hostAbilities(features: readonly string[] | undefined): Abilities {
  const bridges = hostBridges().slice(0, HOST_BRIDGES_MAX)
  const cpuLevels =
    features === undefined ? (levels ??= levelsOfHost()) : levelsWith((each) => features.includes(each))
  return {
    machines: [1, 2, 3, 4, 5],
    uefi: installedFirmware() !== undefined,
    v2: cpuLevels.length > 0,
    cpuLevels,
    bridges,
    vlans: bridges.filter(filtersVlans),
    arch: machine(),
    hardware: hardwareOfHost(),
    networks: networkAbilities(),
  }
}
let levels: string[] | undefined
