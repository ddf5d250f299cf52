/** `--cdrom ./debian.iso`: imports a file or a URL as the image `debian.iso`, and puts that image into the drive. */
import { existsSync, statSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { resolve } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import { NAME_LENGTH_MAX } from '../../protocols/limits.ts'
import { runImport } from './commands/job.ts'
import { unless, usage } from './failures.ts'
import { imageNameOf } from './iso-name.ts'
import { readByPeer } from './named-files.ts'
import type { Session } from './session.ts'
import { exitOf } from './waits/job.ts'
import { summary } from './output/job-summary.ts'

type Spec = { readonly disks?: readonly { readonly image?: string; readonly media?: string }[] }
type Iso = { readonly typed: string; readonly name: string; readonly bytes: number }

const IS_URL = /^https?:\/\//i
const IS_PATH = /^\.{0,2}\//

/** Returns the values of --cdrom that are files or URLs. The size of a URL is unknown, and given as 1. */
export function typedIsos(session: Session): Iso[] {
  const single = session.text('cdrom')
  return (single === undefined ? session.list('cdrom') : [single]).flatMap((typed) => {
    if (IS_URL.test(typed))
      return { typed, name: imageNameOf(typed.replace(/[?#].*/, ''), NAME_LENGTH_MAX), bytes: 1 }
    if (session.io.namesNoFiles) return []
    const path = resolve(session.io.cwd, typed)
    // The name of an image has to work also in a folder that this user may not read, where `statSync` throws.
    const found = existsSync(path) ? statSync(path) : undefined
    if (found?.isDirectory() === false)
      return { typed, name: imageNameOf(typed, NAME_LENGTH_MAX), bytes: found.size }
    return IS_PATH.test(typed) ? usage(`--cdrom ${typed}: there is no such file that you may read`) : []
  })
}

/**
 * Returns the spec with an image in place of each file, or the exit status of an import that did not end. The spec
 * names the image by its id, because another file with the same name becomes a new version of that image.
 */
export async function withIsoImages(session: Session, spec: Spec): Promise<object | number> {
  let { disks } = spec
  for (const iso of typedIsos(session)) {
    if (await namesImage(session, iso)) continue
    if (session.has('dryRun')) await rehearseImport(session, iso)
    const image = session.has('dryRun') ? iso.name : await importIso(session, iso)
    if (typeof image === 'number') return image
    disks = disks?.map((disk) =>
      disk.media === 'cdrom' && disk.image === iso.typed ? { ...disk, image } : disk,
    )
  }
  return { ...spec, ...(disks && { disks }) }
}

/** A word that names both an image and a file means the image. */
async function namesImage(session: Session, { typed }: Iso): Promise<boolean> {
  if (IS_URL.test(typed) || IS_PATH.test(typed)) return false
  const search = session.get('image.search', { name: typed })
  const found = await unless(['NOT_FOUND', 'PEER_UNREACHABLE', 'USAGE'], search)
  if (found !== undefined)
    session.note(`${typed} is the image with that name; for the file, write ./${typed}`)
  return found !== undefined
}

/** Refuses an incomplete ISO file, as its import would. A URL or a pipe is not read, and a device reports no size. */
async function rehearseImport(session: Session, { bytes, name, typed }: Iso): Promise<void> {
  const { ISO_HEAD_BYTES, isoFault } = await import('../../storage/images/iso-size.ts')
  const path = resolve(session.io.cwd, typed)
  // The peer may be allowed to read a file that this user cannot open.
  await using file = IS_URL.test(typed) || bytes === 0 ? undefined : await open(path).catch(() => undefined)
  const head = await file?.read(Buffer.alloc(Math.min(bytes, ISO_HEAD_BYTES)))
  const why = head && isoFault(head.buffer, bytes)
  if (why !== undefined) throw new GodwitError({ code: 'IMAGE_INVALID', path, why })
  session.note(`${typed} would be imported as the image ${name}`)
}

async function importIso(session: Session, { name, typed }: Iso): Promise<string | number> {
  let image = name
  const run = async (path: string, needs?: 'command'): Promise<number> => {
    const end = await runImport(session, { name, path, replace: true }, needs)
    if ('job' in end) {
      image = end.job.result['image'] ?? name
      session.note(summary(end.job).trimEnd().split('\n').at(-1) ?? '')
    }
    return exitOf(end)
  }
  const exit = await (IS_URL.test(typed)
    ? run(typed)
    : readByPeer(session, resolve(session.io.cwd, typed), run))
  return exit === 0 ? image : exit
}
