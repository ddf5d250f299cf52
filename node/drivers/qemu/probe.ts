/**
 * Finds the accelerator that runs guests on this host, KVM or TCG, by running a tiny guest under each. Nested and
 * paravirtual hosts may have a /dev/kvm that runs no guest, or runs it thirty times slower than TCG. A working KVM is
 * cached for the current boot and QEMU version. No other result is cached, because its cause may be temporary.
 */
import { constants } from 'node:fs'
import { access, mkdtempDisposable, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { z } from 'zod'
import { failureOf } from '../../../protocols/errors.ts'
import { writeWhole } from '../../../storage/files/system/durable.ts'
import { BASE_MODEL } from '../../vm/cpu-levels.ts'
import { arm64Cpu, machineOf, QEMU_MIN } from './command-line.ts'
import { readJson } from '../common/host-files.ts'
import type { Accelerator } from './machine.ts'
import { lastErrorLine, runTool, spawnTool } from '../common/tools.ts'
import { mainArch, mainProgram } from './architectures.ts'

export type Probed = {
  readonly accelerator: Accelerator | 'none'
  /** The reason why no better accelerator is used. It is empty for KVM. */
  readonly why: string
}

/**
 * The time that the test guest gets to write a byte to its serial port under TCG. That takes 0.1 s on an idle host, and
 * has taken 2.4 s on a booting host.
 */
const TCG_MS = 20_000
/**
 * KVM is rejected if the test guest takes more than this many times as long as under TCG. KVM always gets at least
 * KVM_MS_MIN.
 */
const KVM_SLOWER_MAX = 4
const KVM_MS_MIN = 1_000
const VERSION_MS = 10_000
/** Guests are started with `enforce` too, so a KVM that lacks features of the least CPU would start none of them. */
const X86_CPU = `${BASE_MODEL},enforce`

/** The content of the cache file. Only `kvm` is accepted, because earlier releases also cached other results. */
const cacheSchema = z.object({ boot: z.string(), version: z.string(), driver: z.literal('kvm') })

/**
 * Returns the best accelerator that works on this host. It takes seconds if /dev/kvm exists but does not work, and tens
 * of milliseconds if the result is cached.
 *
 * @param cache The path of the cache file.
 */
export async function probe(cache: string, signal?: AbortSignal): Promise<Probed> {
  let version: string
  try {
    const result = await runTool(mainProgram(), ['--version'], VERSION_MS)
    if (result.code !== 0) return { accelerator: 'none', why: lastErrorLine(mainProgram(), result) }
    version = result.stdout.split('\n')[0] ?? ''
  } catch (error) {
    return { accelerator: 'none', why: (error as Error).message }
  }
  const tooOld = whyTooOld(version)
  if (tooOld !== undefined) return { accelerator: 'none', why: tooOld }
  const boot = (await readFile('/proc/sys/kernel/random/boot_id', 'utf8')).trim()
  const cached = await readJson(cache, cacheSchema)
  if (cached?.boot === boot && cached.version === version) return { accelerator: 'kvm', why: '' }

  const probed = await tryAccelerators(signal)
  if (probed.accelerator === 'kvm') {
    const text = JSON.stringify({ boot, version, driver: 'kvm', why: '' })
    await writeWhole(cache, async (file) => file.writeFile(text)).catch(() => {})
  }
  return probed
}

/**
 * Returns a message if the installed QEMU is too old.
 * @param said The first line of `--version`.
 */
export function whyTooOld(said: string): string | undefined {
  const [found] = /\d+\.\d+(\.\d+)?/.exec(said) ?? []
  if (found === undefined || found.localeCompare(QEMU_MIN, 'en', { numeric: true }) >= 0) return undefined
  return `QEMU ${found} is installed, and VMs need QEMU ${QEMU_MIN} or later`
}

async function tryAccelerators(signal: AbortSignal | undefined): Promise<Probed> {
  try {
    await using folder = await mkdtempDisposable(join(tmpdir(), 'godwit-probe-'))
    const disk = join(folder.path, 'disk.raw')
    await writeFile(disk, mainArch() === 'arm64' ? ARM64_FIRMWARE : probeDisk())
    const tcg = await bootTime('tcg', disk, TCG_MS, signal)
    if ('why' in tcg) return { accelerator: 'none', why: tcg.why }
    try {
      await access('/dev/kvm', constants.R_OK | constants.W_OK)
    } catch (error) {
      return { accelerator: 'tcg', why: `/dev/kvm: ${(error as NodeJS.ErrnoException).code ?? 'unusable'}` }
    }
    const kvm = await bootTime('kvm', disk, Math.max(KVM_MS_MIN, tcg.ms * KVM_SLOWER_MAX), signal)
    if ('why' in kvm)
      return { accelerator: 'tcg', why: `KVM does not run what TCG boots in ${tcg.ms} ms: ${kvm.why}` }
    return { accelerator: 'kvm', why: '' }
  } catch (error) {
    return { accelerator: 'none', why: JSON.stringify(failureOf(error)) }
  }
}

/** A disk whose boot sector writes `!` to COM1 and halts. The BIOS refuses disks smaller than a cylinder. */
function probeDisk(): Uint8Array {
  const disk = Buffer.alloc(1024 * 1024)
  const code = [
    [0xba, 0xf8, 0x03], // mov dx, 0x3f8
    [0xb0, 0x21, 0xee], // mov al, '!'; out dx, al
    [0xf4, 0xeb, 0xfd], // hlt; jmp to the hlt
  ]
  disk.set(code.flat())
  disk.writeUInt16LE(0xaa55, 510)
  return disk
}

/** A minimal arm64 firmware that writes `!` to the serial port of the machine `virt`, and then loops. */
const ARM64_FIRMWARE = Uint32Array.of(
  0xd2a1_2000, // mov x0, 0x9000000
  0x5280_0421, // mov w1, '!'
  0xb900_0001, // str w1, [x0]
  0x1400_0000, // b to itself
)

/** Boots the test guest. Returns how long it took to write its byte to the serial port, or why it failed. */
async function bootTime(
  accelerator: Accelerator,
  disk: string,
  limitMs: number,
  signal: AbortSignal | undefined,
): Promise<{ ms: number } | { why: string }> {
  const arch = mainArch()
  const options = [
    ['-machine', machineOf(arch, accelerator), '-m', '16M'],
    ['-nodefaults', '-no-user-config', '-display', 'none'],
    arch === 'arm64'
      ? ['-cpu', arm64Cpu(accelerator), '-bios', disk]
      : ['-cpu', X86_CPU, '-drive', `file=${disk},format=raw,if=virtio`],
    ['-chardev', 'stdio,id=serial0,signal=off', '-serial', 'chardev:serial0'],
  ]
  const began = performance.now()
  const { child, stderr } = spawnTool(mainProgram(), options.flat(), { timeout: limitMs, signal })
  let booted: { ms: number } | undefined
  child.stdout.on('data', (data: Buffer) => {
    if (!data.includes('!')) return
    booted ??= { ms: Math.round(performance.now() - began) }
    child.kill('SIGKILL')
  })
  const line = (await stderr).split('\n').findLast((each) => !each.includes('warning:'))
  return booted ?? { why: line || `the test guest wrote nothing within ${limitMs} ms` }
}
