/** The disks of the benchmark's VMs, and the writes of their guests. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { runProgram } from '../../../node/base/program.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { smallImage } from '../../guest/server-image.ts'

const MIB = 2 ** 20
/** The small Linux guest takes this much of the disk. Its data follows. */
const SYSTEM_BYTES = 512 * MIB
const PIECE_BYTES = 64 * 1_024
const RANDOM = 'openssl enc -aes-128-ctr -K 00 -iv 00 </dev/zero'

/** The command that prints each Linux guest's data, the size of that data, and how much of it the guest rewrites. */
const DATA = {
  large: { from: 'tar -c /usr /var/lib', mib: 2_048, changedMiB: 205 },
  single: { from: RANDOM, mib: 512, changedMiB: 50 },
  tenfold: { from: RANDOM, mib: 5_120, changedMiB: 50 },
}
export type Size = 'tiny' | keyof typeof DATA

export class Disks {
  readonly #folder: string

  constructor(folder: string) {
    this.#folder = folder
  }

  /** Returns the path of a raw image, which is in the host's cache. */
  async of(size: Size): Promise<string> {
    const path = join(this.#folder, `${size}.raw`)
    if (!existsSync(path)) await build(size, path)
    await shell(`cat ${path} >/dev/null; sync -f ${path}`)
    return path
  }
}

async function build(size: Size, path: string): Promise<unknown> {
  if (size === 'tiny')
    return buildGuestImage(path, { bytes: 64 * MIB, randomBytes: MIB, seed: 1, stepTicks: 9 })
  const { from, mib } = DATA[size]
  return shell(
    `cp --sparse=always ${await smallImage()} ${path}; truncate -s ${SYSTEM_BYTES} ${path}
    ${from} 2>/dev/null | head -c ${mib}M >>${path}; test $(stat -c %s ${path}) = ${SYSTEM_BYTES + mib * MIB}`,
  )
}

/** Returns a Perl program that overwrites scattered pieces of a guest's data with other data of the same kind. */
export function rewriting(size: keyof typeof DATA, seed: number): string {
  const { changedMiB, mib } = DATA[size]
  const place = `${SYSTEM_BYTES} + ${PIECE_BYTES} * int(rand ${(mib * MIB) / PIECE_BYTES})`
  return `srand ${seed}; open D, "+<", "/dev/vda" or die; for (1..${(changedMiB * MIB) / PIECE_BYTES}) {
    sysseek D, ${place}, 0; sysread D, $b, ${PIECE_BYTES};
    sysseek D, ${place}, 0; syswrite D, substr($b, 77) . substr($b, 0, 77) or die } close D; system "sync"`
}

export const shell = (line: string): Promise<string> =>
  runProgram(['bash', '-ec', line], { timeoutMs: 600_000, outputBytesMax: MIB })
