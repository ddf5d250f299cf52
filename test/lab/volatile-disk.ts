/**
 * A file system that can lose power: ext4 on a loop device. At a cut it is shut down without flushing its journal or its page cache, so
 * what was not synced is gone. It needs root.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { onExit } from './lab.ts'
import { run } from './namespaces.ts'

/**
 * A Perl script that sends EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH to the file system that is mounted at its argument. The
 * ioctl stops whichever file system holds the folder, which is that of the machine itself while nothing is mounted there. So the script
 * refuses a folder that is on the same device as its parent.
 */
export const SHUT_DOWN = [
  'my $path = shift',
  'open(my $folder, "<", $path) or die $!',
  'my @parent = stat("$path/..") or die $!',
  '(stat $folder)[0] != $parent[0] or die "nothing is mounted at $path\\n"',
  'my $flags = pack("L", 2)',
  'ioctl($folder, 0x8004587d, $flags) or die $!',
].join('; ')
/** To copy some gigabytes. */
const COPY_MS = 300_000

const mounted = new Set<VolatileDisk>()
onExit(() => mounted.forEach((disk) => disk.close()))

export class VolatileDisk {
  readonly folder: string
  readonly #image: string

  constructor(folder: string) {
    this.folder = folder
    this.#image = `${folder}.raw`
  }

  async make(gib: number): Promise<void> {
    mkdirSync(this.folder)
    await run([
      `truncate -s ${Math.round(gib * 1024)}M ${this.#image}`,
      `mkfs.ext4 -q -m 0 -E lazy_itable_init=1 ${this.#image}`,
    ])
    await this.#mount()
  }

  /** Nothing may use it any more. Other mount namespaces keep the dead file system, so it comes back from a copy of its image. */
  async cutPower(): Promise<void> {
    await run([`perl -e '${SHUT_DOWN}' ${this.folder}`])
    await run([`cp --sparse=always ${this.#image} ${this.#image}.next`], COPY_MS)
    this.close()
    await run([`mv ${this.#image}.next ${this.#image}`])
    await this.#mount()
  }

  close(): void {
    if (mounted.delete(this)) spawnSync('umount', ['--lazy', this.folder])
  }

  async #mount(): Promise<void> {
    await run([`mount -o loop,noinit_itable ${this.#image} ${this.folder}`])
    mounted.add(this)
  }
}
