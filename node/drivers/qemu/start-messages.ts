/** Says in plain words why QEMU did not start a guest, where its own message needs knowledge of QEMU. */

import { listFeatures } from '../../vm/cpu-levels.ts'
import { QEMU_MIN } from './command-line.ts'
import { because, type Reason } from '../../../protocols/causes.ts'

/** Matches the prefix of QEMU's messages: an optional VM name, and the name of the program. */
export const LINE_PREFIX = /^(?:\S+: )?qemu-system-\w+: /

type Explain = (found: readonly string[], vm: string, log: readonly string[]) => string | Reason

export const portInUse = (
  vm: string,
  { address, port, protocol }: { address: string; port: number; protocol: string },
): Reason =>
  because(
    { code: 'port-in-use', port: `${port}/${protocol}` },
    (address === ''
      ? `port ${port}/${protocol} of its host is in use`
      : `port ${port}/${protocol} of its host is in use at ${address}, or that is no address of the host`) +
      `; \`godwit vm set ${vm} --forward HOSTPORT:PORT\` chooses another`,
  )

const ROWS: readonly (readonly [RegExp, Explain])[] = [
  [
    /Could not set up host forwarding rule '(\w+):([\d.]*):(\d+)-/,
    ([, protocol = '', address = '', port], vm) => portInUse(vm, { protocol, address, port: Number(port) }),
  ],
  [
    /cannot set up guest memory .*Cannot allocate memory/,
    (_, vm) =>
      `its host has too little free memory; \`godwit vm set ${vm} --memory SIZE\` changes what it gets`,
  ],
  [
    /tpm-emulator/,
    (_, __, log) =>
      `its TPM does not start: ${log.find((line) => /swtpm|libtpms/.test(line)) ?? 'swtpm has ended'}`,
  ],
  [
    /vfio (\S+): .*set iommu for container: Operation not permitted/i,
    ([, address]) =>
      `its host cannot isolate the PCI device ${address}: switch on interrupt remapping in the setup of the machine`,
  ],
  [/.*bridge.*/, ([line = '']) => because('host-lacks', line.replace(LINE_PREFIX, ''))],
  // The last line of the log may be only the advice that QEMU prints after this error, so the advice is matched too.
  [/unsupported machine type|Use -machine help/, () => `its host needs QEMU ${QEMU_MIN} or later`],
  [
    /doesn't support requested features/,
    (_, vm, log) => {
      const named = log.flatMap(
        (line) => /requested feature: .*?\.([a-z\d][\w.-]*) \[bit/.exec(line)?.[1] ?? [],
      )
      return `its host cannot give its CPU ${listFeatures([...new Set(named)])}; \`godwit vm set ${vm} --cpu-model MODEL\` chooses another`
    },
  ],
]

/**
 * Returns a plain explanation of QEMU's error line, or the line without its prefix if the error is unknown.
 * @param log All lines that QEMU has printed during this start.
 */
export function explained(line: string, vm: string, log: readonly string[] = []): Reason {
  for (const [pattern, explain] of ROWS) {
    const found = pattern.exec(line)
    if (found === null) continue
    const reason = explain(found, vm, log)
    return typeof reason === 'string' ? because('other', reason) : reason
  }
  return because('other', line.replace(LINE_PREFIX, ''))
}
