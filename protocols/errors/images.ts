/** The errors of images: their chunks, their copies, and the sources from which they are imported. */
import { humanBytes, span } from '../wording/amounts.ts'
import { many } from '../wording/plural.ts'
import { row } from './row.ts'

export const IMAGE_ERRORS = {
  IMAGE_INVALID: row<{ path: string; why: string }>({
    retry: false,
    exit: 2,
    say: (f) => `${f.path} cannot be imported: ${f.why}`,
  }),
  CHUNK_MISSING: row<{ image: string; chunks: number }>({
    retry: true,
    exit: 4,
    say: (f) => `this peer lacks ${many(f.chunks, 'chunk')} of image ${f.image}`,
    next: (f) => `godwit image pull ${f.image}`,
  }),
  CHUNK_CORRUPT: row<{ chunk: string; from: string }>({
    retry: true,
    exit: 1,
    say: (f) => `chunk ${f.chunk} from ${f.from} is corrupt`,
  }),
  DISK_DAMAGED: row<{ what: string; next?: string }>({
    retry: false,
    exit: 1,
    say: (f) => `${f.what} has damaged blocks that no other peer has supplied`,
    next: (f) =>
      f.next ?? 'the same command with --skip-damaged, which writes zeros for these blocks and lists them',
  }),
  SNAPSHOT_DAMAGED: row<{ vm: string; snapshot: string }>({
    retry: false,
    exit: 7,
    say: (f) =>
      `snapshot ${f.snapshot} was made, but cannot be restored: a disk of ${f.vm} has damaged blocks`,
    next: (f) => `godwit vm export ${f.vm} FOLDER --point ${f.snapshot} --skip-damaged`,
  }),
  /** There is not enough storage space. `quotaBytes` is null if the limit is the disk rather than the quota. */
  QUOTA: row<{
    what: string
    neededBytes: number
    freeBytes: number
    usedBytes: number
    quotaBytes: number | null
    /** The pool into which the disks of the VM `what` do not fit. */
    pool?: string
  }>({
    retry: true,
    exit: 4,
    say: (f) => {
      const needed = f.neededBytes === 0 ? 'room' : `about ${humanBytes(f.neededBytes)}`
      const amounts = `${f.what} needs ${needed}, and ${humanBytes(f.freeBytes)} are free`
      if (f.pool !== undefined) return `${amounts} in pool ${f.pool}, so its disks stay where they are`
      const used = `images and kept disks use ${humanBytes(f.usedBytes)}`
      const why =
        f.quotaBytes === null
          ? `the disk is nearly full; ${used}`
          : `${used} of a quota of ${humanBytes(f.quotaBytes)}`
      return `${amounts} for images on this peer: ${why}`
    },
    next: (f) =>
      f.pool === undefined
        ? 'godwit image prune --dry-run; godwit image unpin IMAGE; or raise store.quota'
        : `godwit df on its host; free room in that pool, or choose another with godwit vm set ${f.what} --pool POOL`,
  }),
  PINS_FULL: row<{ max: number }>({
    retry: false,
    exit: 4,
    say: (f) => `a mesh pins at most ${f.max} images with --copies`,
    next: () => 'godwit image copies, and godwit image unpin for one that needs no copies',
  }),
  NOT_HELD: row<{ image: string; peer: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.peer} does not have image ${f.image}`,
    next: (f) => `godwit image pull ${f.image}, on ${f.peer}`,
  }),
  /** `copy` is the name of a kept copy, the disks that stay on a host after their VM has left. */
  ONLY_COPY: row<{ copy: string }>({
    retry: true,
    exit: 4,
    say: (f) => `no other peer is known to have the data of the kept disks ${f.copy}, so they stay`,
    next: (f) => `godwit image kept --delete ${f.copy} --force, if nobody needs that data`,
  }),
  BUDGET_SPENT: row<{ site: string }>({
    retry: true,
    exit: 4,
    say: (f) => `site ${f.site} has used up its monthly budget, so bulk data waits`,
    next: (f) => `godwit site overdraw ${f.site}`,
  }),
  NO_SOURCE: row<{ image: string; missing: number }>({
    retry: true,
    exit: 4,
    // A download that has not even found the manifest reports one missing chunk, so that count gets its own wording.
    say: (f) =>
      `no reachable peer has ${f.missing === 1 ? 'a complete copy' : `the missing ${f.missing} chunks`} of image ${f.image}`,
    next: (f) => `godwit image locations ${f.image}`,
  }),
  /** `wanted` is empty if no file was named. `more` is the number of files that `choices` leaves out. */
  FILE_UNCHOSEN: row<{ source: string; wanted: string; choices: string[]; more: number }>({
    retry: false,
    exit: 2,
    say: (f) =>
      `${brief(f.source)} ${f.wanted === '' ? 'has more than one file' : `has no file ${f.wanted}`}; name one with --file: ` +
      `${f.choices.join(', ')}${f.more > 0 ? `, and ${f.more} more` : ''}`,
  }),
  SOURCE_SILENT: row<{ source: string; what: 'metadata' | 'data'; afterMs: number; peers: number }>({
    retry: true,
    exit: 5,
    say: (f) =>
      `no ${f.what} of ${brief(f.source)} within ${span(f.afterMs)}, with ${many(f.peers, 'peer')} connected`,
    next: () => 'the same command with --peer ADDRESS:PORT or --dht; it continues where it stopped',
  }),
  SOURCE_REFUSED: row<{ source: string; why: string }>({
    retry: true,
    exit: 1,
    say: (f) => `${brief(f.source)}: ${f.why}`,
  }),
}

/** Shortens a long source such as a magnet link, whose beginning is enough to identify it. */
const brief = (source: string): string => (source.length > 100 ? `${source.slice(0, 97)}...` : source)
