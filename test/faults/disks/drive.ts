/** A file system on a loop device that can lose power, fill up, get a bad sector, and be replaced by a copy. It needs root. */
import { randomBytes } from 'node:crypto'
import { existsSync, globSync, statfsSync, statSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { run } from '../../lab/namespaces.ts'
import { SHUT_DOWN } from '../../lab/volatile-disk.ts'
import { patiently } from './patience.ts'

export const FILE_SYSTEMS = ['ext4', 'xfs', 'btrfs'] as const
export type FileSystem = (typeof FILE_SYSTEMS)[number]

/** `nouuid` lets XFS mount a copy of a file system that another mount namespace still holds. */
const KINDS: Readonly<Record<FileSystem, { readonly make: string; readonly options: string }>> = {
  ext4: { make: 'mkfs.ext4 -q -m 0 -b 4096 -E lazy_itable_init=1', options: 'loop,noinit_itable' },
  xfs: { make: 'mkfs.xfs -q', options: 'loop,nouuid' },
  btrfs: { make: 'mkfs.btrfs -q -m single', options: 'loop' },
}
/**
 * A Perl script that limits a loop device to its first 4 KiB, so that all further reads and writes of its file system fail. It changes
 * `lo_sizelimit` between LOOP_GET_STATUS64 and LOOP_SET_STATUS64.
 */
const SHRINK_LOOP = [
  'open(my $device, "<", shift) or die $!',
  'my $status = chr(0) x 232',
  'ioctl($device, 0x4c05, $status) or die $!',
  'substr($status, 32, 8) = pack("Q", 4096)',
  'ioctl($device, 0x4c04, $status) or die $!',
].join('; ')
/** To copy a gigabyte on a slow machine. */
const COMMAND_MS = 300_000
const BLOCK_BYTES = 4096
const MIB = 1024 ** 2

export const shell = (...lines: string[]): Promise<string> => run(lines, COMMAND_MS)

export class Drive {
  readonly folder: string
  readonly fileSystem: FileSystem
  readonly #mib: number
  readonly #image: string

  constructor(folder: string, fileSystem: FileSystem, mib: number) {
    this.folder = folder
    this.fileSystem = fileSystem
    this.#mib = mib
    this.#image = `${folder}.raw`
  }

  /** The path at which its host sees it. */
  get mountPoint(): string {
    return this.folder
  }

  get freeMiB(): number {
    const { bavail, bsize } = statfsSync(this.folder)
    return (bavail * bsize) / MIB
  }

  async make(): Promise<void> {
    await shell(
      `mkdir -p ${this.folder}`,
      `truncate -s ${this.#mib}M ${this.#image}`,
      `${KINDS[this.fileSystem].make} ${this.#image}`,
    )
    await this.mount()
    // A new Btrfs has 8 MiB for its metadata. If it fills up with so little, it turns read-only for good, even after room was made.
    // Moving the metadata gives it a tenth of the disk.
    if (this.fileSystem === 'btrfs') await shell(`btrfs balance start -m ${this.folder}`)
  }

  async mount(): Promise<void> {
    await shell(`mount -o ${KINDS[this.fileSystem].options} ${this.#image} ${this.folder}`)
  }

  /** @returns False if a process has a file open there. */
  unmount(): Promise<boolean> {
    return shell(`umount ${this.folder}`).then(
      () => true,
      () => false,
    )
  }

  /** Stops the file system without flushing its journal or its page cache. */
  async losePower(): Promise<void> {
    try {
      await shell(`LC_ALL=C perl -e '${SHUT_DOWN}' ${this.folder}`)
    } catch (error) {
      // The Btrfs of Linux 6.18 and earlier lacks that ioctl, so its device is taken away from under it.
      if (!String(error).includes('Inappropriate ioctl')) throw error
      await shell(`perl -e '${SHRINK_LOOP}' $(findmnt -no SOURCE --mountpoint ${this.folder})`)
    }
  }

  /** Mounts what has reached the disk. If another mount namespace keeps the dead file system, it comes back from a copy of its image. */
  async regainPower(): Promise<void> {
    await shell(`umount --lazy ${this.folder}`)
    const isHeld = async (): Promise<boolean> => (await shell(`losetup -j ${this.#image}`)) !== ''
    for (let tries = 0; tries < 10 && (await isHeld()); tries++) await sleep(100)
    if (await isHeld())
      await shell(
        `cp --sparse=always ${this.#image} ${this.#image}.next`,
        `mv ${this.#image}.next ${this.#image}`,
      )
    await this.mount()
  }

  /** Another program takes all the room but this. */
  async fill(leftMiB: number): Promise<void> {
    await shell(`sync -f ${this.folder}`)
    // A file system may refuse the last blocks that it calls free, so they are taken in ever smaller pieces.
    for (let piece = 0, share = 1; piece < 12 && this.freeMiB - leftMiB > 0.01; piece++) {
      const kib = Math.ceil((this.freeMiB - leftMiB) * 1024 * share)
      await shell(`fallocate -l ${kib}KiB ${this.folder}/ballast.${piece}`).catch(() => (share /= 2))
    }
  }

  async giveRoomBack(): Promise<void> {
    await shell(`rm -f ${this.folder}/ballast.*`, `sync -f ${this.folder}`)
    // Btrfs says that nothing is free until its cleaner has returned the empty block groups. Its own `sync` wakes that.
    await patiently(`${this.folder} to have room again`, async () => {
      if (this.fileSystem === 'btrfs') await shell(`btrfs filesystem sync ${this.folder}`)
      return this.freeMiB > this.#mib / 4
    })
  }

  /** Copies all files to a new disk, on which they get other inode numbers, and mounts it in this one's place. This one is unmounted. */
  async replaceByCopy(copier: string): Promise<void> {
    const old = new Drive(`${this.folder}-old`, this.fileSystem, this.#mib)
    const next = new Drive(`${this.folder}-next`, this.fileSystem, this.#mib)
    await shell(`mkdir -p ${old.folder}`, `mv ${this.#image} ${old.#image}`)
    await Promise.all([old.mount(), next.make()])
    await shell(
      `${copier} ${old.folder}/. ${next.folder}`,
      `sync -f ${next.folder}`,
      `mount --bind ${next.folder} ${this.folder}`,
      `umount --lazy ${old.folder} ${next.folder}`,
      `mv ${next.#image} ${this.#image}`,
      `rm ${old.#image}`,
    )
  }

  /**
   * Makes of this unmounted disk the worst copy that `cp -a` can give: each base file has the inode number that another one had before.
   * The disk is mounted afterwards.
   */
  async exchangeInodes(): Promise<void> {
    const aside = `${this.folder}-old`
    await shell(`mkdir -p ${aside}`, `mount -o ${KINDS[this.fileSystem].options} ${this.#image} ${aside}`)
    const paths = globSync(`${aside}/**/*.raw`)
    const files = [...Map.groupBy(paths, (path) => statSync(path).ino).values()]
    const work = `${aside}/exchange`
    await shell(
      `mkdir ${work}`,
      ...files.flatMap(([path], index) => [
        `ln ${path} ${work}/inode${index}`,
        `cp -p --sparse=always ${path} ${work}/data${index}`,
      ]),
      ...files.flatMap((names, index) => {
        const inode = `${work}/inode${(index + 1) % files.length}`
        return [
          `cp -p --sparse=always ${work}/data${index} ${inode}`,
          ...names.flatMap((name) => [`rm ${name}`, `ln ${inode} ${name}`]),
        ]
      }),
      `rm -r ${work}`,
      `sync -f ${aside}`,
      `mount --bind ${aside} ${this.folder}`,
      `umount --lazy ${aside}`,
    )
  }

  /**
   * Makes every read of one block of a file fail with EIO, until the block is written again. Only Btrfs can do that, because it has
   * checksums: the block gets a content that is found nowhere else, and that content is then changed underneath the file system.
   */
  async breakBlock(path: string, position: number): Promise<void> {
    const marker = randomBytes(BLOCK_BYTES)
    await overwrite(path, position - (position % BLOCK_BYTES), marker)
    await shell(`sync -f ${this.folder}`)
    await overwrite(this.#image, await positionOf(marker, this.#image), Buffer.alloc(BLOCK_BYTES))
    await shell(`dd if=${path} iflag=nocache count=0 status=none`)
  }

  async close(): Promise<void> {
    if (existsSync(this.folder)) await shell(`umount --lazy ${this.folder} || :`)
  }
}

export async function flipByte(path: string, position: number): Promise<void> {
  await using file = await open(path)
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, position)
  await overwrite(path, position, Buffer.of(~buffer.readUInt8()))
}

async function overwrite(path: string, position: number, bytes: Buffer): Promise<void> {
  await using file = await open(path, 'r+')
  await file.write(bytes, 0, bytes.length, position)
  await file.sync()
}

async function positionOf(block: Buffer, path: string): Promise<number> {
  await using file = await open(path)
  const part = Buffer.alloc(16 * MIB)
  for (let position = 0; (await file.read({ buffer: part, position })).bytesRead > 0; position += part.length)
    for (let at = 0; at < part.length; at += BLOCK_BYTES)
      if (part[at] === block[0] && block.equals(part.subarray(at, at + BLOCK_BYTES))) return position + at
  throw new Error(`the block that was written is not in ${path}`)
}
