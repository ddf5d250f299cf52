/**
 * Unpacks a container from a file: an OCI archive, an archive from `docker save`, or a root file system as tar or
 * squashfs.
 */
import { chmod, lstat, mkdir, open, readdir, readFile } from 'node:fs/promises'
import { EntryCheck, isSquashfs } from '../../images/container-archives.ts'
import type { ContainerTerms } from '../../images/container-source.ts'
import {
  checkArch,
  entriesTagged,
  entryFor,
  parseDocument,
  refusal,
  savedImageTagged,
} from '../../images/oci.ts'
import type { ByteStream, Parts } from '../import/byte-stream.ts'
import { copy, copyTar } from './checked-tar.ts'
import { digestOf, findManifest, OWN_ARCH, readBlob, type Unpacked, unpackLayers } from './layers.ts'
import { readInside, systemIn } from './tree.ts'
import { PASSED_FILE, type Workspace } from './workspace.ts'

/**
 * An archive to unpack. Call `confirm` after reading the whole stream: it throws if the content is not what the
 * operator asked for.
 */
export type Archive = { readonly stream: ByteStream; readonly confirm: () => Promise<void> }

const TAR = 'archive.tar'
const FILES = 'files'
const KEEP_ALL = ['--numeric-owner', '--acls', '--xattrs', '--xattrs-include=*', '--delay-directory-restore']

export async function unpackArchive(
  work: Workspace,
  { confirm, stream }: Archive,
  terms: ContainerTerms,
): Promise<Unpacked> {
  const squashed = isSquashfs(await stream.peek(4)) ? await copy(work, stream.take(), 'squashfs') : undefined
  const check = new EntryCheck()
  await using file = squashed && (await open(work.path('squashfs')))
  await file?.chmod(0o444)
  const parts = file === undefined ? stream.take() : asTar(work, file.fd)
  const copied = await copyTar(work, parts, TAR, check, true)
  await confirm()
  await work.needs(check.bytes)
  await mkdir(work.path(FILES))
  await chmod(work.path(FILES), 0o755)
  await work.run(['tar', '-xf', TAR, '-C', FILES, ...KEEP_ALL])
  const top = await readdir(work.path(FILES))
  const isSystem = top.some((name) => ['bin', 'etc', 'sbin', 'usr'].includes(name))
  if (!isSystem && top.includes('manifest.json') && !top.includes('index.json'))
    return unpackSaved(work, terms)
  await work.remove(TAR, 'squashfs')
  if (!isSystem && top.includes('index.json')) return unpackOci(work, terms)
  // An Incus image has its root file system in `rootfs`, with metadata beside that folder.
  const root = isSystem ? FILES : `${FILES}/rootfs`
  if (!(await lstat(work.path(root)).catch(() => undefined))?.isDirectory())
    throw refusal('it is an archive with neither the image of a container nor a root file system in it')
  const run = await systemIn(work.path(root), terms.arch ?? OWN_ARCH)
  checkArch(run.arch, terms.arch)
  return { root, run, digest: (squashed ?? copied).digest }
}

/**
 * Converts a squashfs image to tar in an unprivileged process, so that the kernel never mounts an untrusted file
 * system.
 */
const asTar = (work: Workspace, fd: number): Parts =>
  work.output(['sqfs2tar', PASSED_FILE], { fd, isUnprivileged: true })

const documentIn = async (work: Workspace, name: string): Promise<Buffer> =>
  (await readInside(work.path(FILES), name)) ?? Buffer.alloc(0)

async function unpackOci(work: Workspace, { arch, tag }: ContainerTerms): Promise<Unpacked> {
  const index = parseDocument(await documentIn(work, 'index.json'))
  const { digest } = entryFor(entriesTagged(Array.isArray(index) ? index : [], tag), arch, OWN_ARCH)
  const blobs = { folder: FILES, path: 'blobs/sha256' }
  const manifest = await findManifest(digest, (each) => readBlob(work, blobs, each), arch)
  return { ...(await unpackLayers(work, blobs, manifest, arch)), digest }
}

/**
 * Unpacks an archive from `docker save`. Such an archive has no registry digest, so the result has the digest of its
 * configuration, which Docker shows as the image's id.
 */
async function unpackSaved(work: Workspace, { arch, tag }: ContainerTerms): Promise<Unpacked> {
  const number = savedImageTagged(await documentIn(work, 'manifest.json'), tag)
  await work.remove(FILES)
  await work.run(['skopeo', '--tmpdir=.', 'copy', '--quiet', `docker-archive:${TAR}:@${number}`, 'dir:saved'])
  await work.remove(TAR)
  const json = await readFile(work.path('saved/manifest.json'))
  const manifest = await findManifest(digestOf(json), () => Promise.resolve(json), arch)
  return {
    ...(await unpackLayers(work, { folder: 'saved', path: '.' }, manifest, arch)),
    digest: manifest.config.digest,
  }
}
