/** Reads the files of an OVF, from its folder or from an OVA, and compares them with its manifest. */
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { basename, dirname, join, parse } from 'node:path'
import { unescape } from 'node:querystring'
import { IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import type { ByteStream, Parts } from '../../../storage/files/import/byte-stream.ts'
import { contentOf, entriesOf } from '../../../storage/files/import/tar.ts'
import { tooLarge } from '../../../storage/images/file-kinds.ts'
import { MIB, refuse } from '../../vm/imports/foreign-vm.ts'
import { nameInside, type Ovf, readOvf, sumsIn } from '../../vm/imports/ovf.ts'
import { type Element, parseXml } from '../../vm/imports/xml.ts'
import { type Paths, plainFile, type Source, startOf, TEXT_BYTES_MAX, textIn } from './source.ts'
import type { WorkFiles } from './work-files.ts'

/** The most files in an OVA, each of which stays open. A disk of 1 TiB in chunks of 2 GiB has 512 files. */
const ENTRIES_MAX = 900
/**
 * The bytes that an OVA may hold beyond its declared disks, for discs, logos and UEFI variables. The limit stops a
 * decompression bomb.
 */
const OTHER_BYTES_MAX = 64 * 1024 * MIB
const NO_OVA =
  'it is neither an OVA nor the backup of a Proxmox container; godwit image import takes disks and root file systems'

/** Returns the local path of the package's file with this name. */
type Find = (name: string) => Promise<string | undefined>

export async function openOvf(envelope: Element, file: string | undefined, work: WorkFiles): Promise<Source> {
  const ovf = readOvf(envelope)
  const find: Find = async (name) => file && plainFile(dirname(file), name)
  let lacks: string | undefined
  for (const [name, { isChunked }] of ovf.references)
    if ((await piecesOf(name, isChunked, find)).length === 0) lacks ??= `its file ${name} is not beside it`
  return {
    vm: ovf.vm,
    lacks,
    read: async () => readFiles(ovf, find, await find(`${parse(file ?? '').name}.mf`), work),
  }
}

export async function openOva(stream: ByteStream, work: WorkFiles): Promise<Source> {
  const entries = entriesOf(stream, '')
  const files = new Map<string, string>()
  // Finds a file by its extension, and skips the ._NAME files that macOS adds for every file.
  const named = (end: string): string | undefined =>
    files.keys().find((name) => name.toLowerCase().endsWith(end) && !basename(name).startsWith('._'))
  let count = 0
  let roomBytes = OTHER_BYTES_MAX
  let hasEnd = false
  const copyNext = async (): Promise<boolean> => {
    const { done, value } = await entries.next()
    if (done) {
      hasEnd = value.hasEnd
      return false
    }
    const name = nameInside(value.name)
    const fault = (why: string): never => refuse(named('.ovf') === undefined ? `${why}, so ${NO_OVA}` : why)
    if (++count > ENTRIES_MAX) fault(`it has more than ${ENTRIES_MAX} files`)
    if (value.type === '5' && value.bytes === 0) return true
    if (!'07S'.includes(value.type)) fault(`${name} is a link or a device`)
    if (files.has(name)) fault(`it has ${name} twice`)
    if (value.bytes > IMAGE_BYTES_MAX) refuse(tooLarge(value.bytes))
    roomBytes -= value.bytes
    if (roomBytes < 0) refuse(`with ${name} it is far larger than the disks that it states`)
    files.set(name, await work.copy(contentOf(value, stream, '')))
    return true
  }
  // The standard puts the .ovf file first, but hand-made archives may have it anywhere.
  while (named('.ovf') === undefined) if (!(await copyNext())) refuse(NO_OVA)
  const description = named('.ovf') ?? ''
  const ovf = readOvf(parseXml(await textAt(files.get(description) ?? '')))
  roomBytes += statedBytes(ovf)
  return {
    vm: ovf.vm,
    async read() {
      while (await copyNext());
      const manifest = files.get(named('.mf') ?? '')
      if (!hasEnd && manifest === undefined) refuse('it is incomplete: its tar archive has no end')
      // The rest is read too, because a compressed archive has its checksum after the end of the tar data.
      await stream.skip(TEXT_BYTES_MAX)
      return readFiles(
        ovf,
        (name) => Promise.resolve(files.get(join(dirname(description), name))),
        manifest,
        work,
      )
    },
  }
}

/**
 * Returns the bytes that the declared disks may take. Twice their capacity leaves room for the metadata of any disk
 * format.
 */
const statedBytes = ({ vm }: Ovf): number => vm.disks.reduce((sum, { bytes = 0 }) => sum + 2 * bytes, 0)

const textAt = async (path: string): Promise<string> => textIn(await startOf(path, TEXT_BYTES_MAX + 1))

async function readFiles(
  ovf: Ovf,
  find: Find,
  manifest: string | undefined,
  work: WorkFiles,
): Promise<Paths> {
  const summed = await checkSums(ovf, find, manifest)
  const paths = new Map<string, string>()
  for (const [name, { bytes, isChunked, isPacked }] of ovf.references) {
    const pieces = await piecesOf(name, isChunked, find)
    const first = pieces[0] ?? refuse(`it is incomplete: it lacks ${name}`)
    const isSummed = pieces.every((piece) => summed.has(piece))
    if (manifest !== undefined && !isSummed)
      ovf.vm.leave(name, 'a check of its content: the manifest has no sum for it')
    let found = 0
    for (const piece of pieces) found += (await stat(piece)).size
    if (found < bytes && (isChunked || !isSummed))
      refuse(`it is incomplete: ${name} has ${found} of ${bytes} bytes`)
    const parts = isPacked ? work.unpacked('gzip', joined(pieces)) : joined(pieces)
    paths.set(
      name,
      isPacked || isChunked ? await work.copy(parts, OTHER_BYTES_MAX + statedBytes(ovf)) : first,
    )
  }
  return paths
}

/**
 * Verifies the checksums in the manifest.
 * @returns The paths that the manifest has a checksum for.
 */
async function checkSums(
  { references }: Ovf,
  find: Find,
  manifest: string | undefined,
): Promise<Set<string>> {
  const summed = new Set<string>()
  for (const { algorithm, hex, name } of sumsIn(manifest === undefined ? '' : await textAt(manifest))) {
    const pieces = await piecesOf(name, references.get(name)?.isChunked === true, find)
    if (pieces.length === 0) refuse(`it is incomplete: it lacks ${name}, which its manifest lists`)
    if (pieces.every((piece) => summed.has(piece))) continue
    const hash = createHash(algorithm)
    for await (const part of joined(pieces)) hash.update(part)
    if (hash.digest('hex') !== hex)
      refuse(`${name} is damaged or was changed: its ${algorithm} is not that of the manifest`)
    for (const piece of pieces) summed.add(piece)
  }
  return summed
}

/**
 * Returns the path of a file, or the paths of its chunks. The name is also tried URL-decoded, because some programs
 * encode it.
 */
async function piecesOf(name: string, isChunked: boolean, find: Find): Promise<string[]> {
  const pieces: string[] = []
  for (;;) {
    const piece = isChunked ? `${name}.${String(pieces.length).padStart(9, '0')}` : name
    const path = (await find(piece)) ?? (await find(nameInside(unescape(piece))))
    if (path === undefined) break
    pieces.push(path)
    if (!isChunked) break
  }
  return pieces
}

async function* joined(paths: readonly string[]): Parts {
  for (const path of paths) yield* createReadStream(path, { highWaterMark: MIB }) as Parts
}
