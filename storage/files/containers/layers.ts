/** Finds the manifest of an OCI image, checks its layers, and lets umoci unpack them. */
import { hash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { EntryCheck } from '../../images/container-archives.ts'
import type { ContainerArch } from '../../images/container-settings.ts'
import { archNamed } from '../../images/container-source.ts'
import { HEAD_BYTES, inspect } from '../../images/file-kinds.ts'
import {
  checkArch,
  type Descriptor,
  entryFor,
  type OciManifest,
  parseConfig,
  parseDocument,
  refusal,
  type RunSettings,
} from '../../images/oci.ts'
import { ByteStream } from '../import/byte-stream.ts'
import { unpack } from '../import/unpacker.ts'
import { type Copy, copyTar } from './checked-tar.ts'
import { fileInside, readInside } from './tree.ts'
import type { Workspace } from './workspace.ts'

/** A container's files in the workspace. */
export type Unpacked = { readonly root: string; readonly run: RunSettings; readonly digest: string }

export const OWN_ARCH = archNamed(process.arch) ?? 'x86-64'
/** The limit on nested OCI image indexes: one for an archive, one for the image, and two to spare. */
const INDEXES_MAX = 4

export const digestOf = (content: Buffer | string): string => `sha256:${hash('sha256', content)}`
const hexOf = (digest: string): string => digest.slice('sha256:'.length)

/** Follows OCI image indexes down to the manifest for the architecture. */
export async function findManifest(
  top: string,
  read: (digest: string) => Promise<Buffer>,
  arch: ContainerArch | undefined,
): Promise<OciManifest & { readonly digest: string }> {
  for (let depth = 0, digest = top; depth < INDEXES_MAX; depth++) {
    const document = parseDocument(verified(await read(digest), digest))
    if (!Array.isArray(document)) return { ...document, digest }
    digest = entryFor(document, arch, OWN_ARCH).digest
  }
  throw refusal(`it has ${INDEXES_MAX} indexes inside each other`)
}

/** Files that are named by their digests, at `path` in a folder of the workspace. */
export type Blobs = { readonly folder: string; readonly path: string }

export async function readBlob(work: Workspace, { folder, path }: Blobs, digest: string): Promise<Buffer> {
  const content = await readInside(work.path(folder), `${path}/${hexOf(digest)}`)
  if (content === undefined) throw lacking(digest)
  return verified(content, digest)
}

/** Checks the layers of an image and unpacks them into one tree. It deletes the downloaded blobs. */
export async function unpackLayers(
  work: Workspace,
  blobs: Blobs,
  manifest: OciManifest,
  arch: ContainerArch | undefined,
): Promise<Omit<Unpacked, 'digest'>> {
  const { layers, run } = parseConfig(await readBlob(work, blobs, manifest.config.digest))
  checkArch(run.arch, arch)
  if (layers.length !== manifest.layers.length)
    throw refusal('its manifest and its configuration list different layers')
  await mkdir(work.path(CHECKED_BLOBS), { recursive: true })
  const check = new EntryCheck()
  const copies: Copy[] = []
  for (const [at, layer] of manifest.layers.entries()) {
    const copied = await copyLayer(work, blobs, layer, check)
    if (copied.digest !== layers[at]) throw damaged(layer.digest)
    copies.push(copied)
  }
  await work.remove(blobs.folder)
  await writeLayout(work, copies)
  await work.needs(check.bytes)
  await work.run(['umoci', '--log=error', 'raw', 'unpack', '--image', 'checked:image', 'tree'])
  await work.remove('checked')
  return { root: 'tree', run }
}

const CHECKED_BLOBS = 'checked/blobs/sha256'

/**
 * Decompresses and checks a layer into a plain tar file. So umoci gets exactly the bytes that were checked, and need
 * not support the compression.
 */
async function copyLayer(
  work: Workspace,
  { folder, path }: Blobs,
  { digest }: Descriptor,
  check: EntryCheck,
): Promise<Copy> {
  const file = await fileInside(work.path(folder), `${path}/${hexOf(digest)}`)
  if (file === undefined) throw lacking(digest)
  const input = createReadStream(file)
  const stream = new ByteStream(input)
  const kind = inspect('auto', await stream.peek(HEAD_BYTES))
  const unpacked = kind.kind === 'packed' ? unpack(kind.by, stream.take(), '') : undefined
  try {
    check.beginLayer()
    const copied = await copyTar(work, unpacked?.parts ?? stream.take(), 'layer', check, false)
    await rename(work.path('layer'), work.path(CHECKED_BLOBS, hexOf(copied.digest)))
    return copied
  } finally {
    unpacked?.close()
    input.destroy()
  }
}

async function writeLayout(work: Workspace, copies: readonly Copy[]): Promise<void> {
  const type = 'application/vnd.oci.image'
  const add = async (kind: string, document: object): Promise<object> => {
    const json = JSON.stringify(document)
    await writeFile(work.path(CHECKED_BLOBS, hexOf(digestOf(json))), json)
    return { mediaType: `${type}.${kind}.v1+json`, digest: digestOf(json), size: json.length }
  }
  const config = await add('config', {
    os: 'linux',
    rootfs: { type: 'layers', diff_ids: copies.map(({ digest }) => digest) },
  })
  const layers = copies.map((each) => ({ ...each, mediaType: `${type}.layer.v1.tar` }))
  const manifest = await add('manifest', { schemaVersion: 2, config, layers })
  const manifests = [{ ...manifest, annotations: { 'org.opencontainers.image.ref.name': 'image' } }]
  await writeFile(work.path('checked/index.json'), JSON.stringify({ schemaVersion: 2, manifests }))
  await writeFile(work.path('checked/oci-layout'), JSON.stringify({ imageLayoutVersion: '1.0.0' }))
}

function verified(content: Buffer, digest: string): Buffer {
  if (digestOf(content) !== digest) throw damaged(digest)
  return content
}

const damaged = (digest: string): Error => refusal(`it is damaged: its part ${digest} has other content`)
const lacking = (digest: string): Error =>
  refusal(`it lacks its part ${digest}: it is incomplete, or was saved for another architecture`)
