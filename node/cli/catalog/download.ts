/**
 * Imports an image of the catalog. This command reads the distribution's checksum, and the peer downloads the image and
 * verifies it.
 */
import { requestUrl } from '../../../migration/gateway/web-request.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { describeError } from '../../../protocols/web/request.ts'
import { envelopeOf, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import type { Arch, Listed } from './catalog.ts'
import type { CloudImage } from '../../rpc/views.ts'

/** The largest checksum file. The distributions' files have a few kilobytes. */
const LIST_BYTES_MAX = 1024 ** 2
const LIST_MS = 30_000

const DIGITS = /(?<![0-9a-z])([0-9a-f]{128}|[0-9a-f]{64})(?![0-9a-z])/i

/**
 * Imports a catalog image, and retries once if the image was replaced during the download.
 * @param begin Imports from an address, and returns the exit status.
 */
export async function download(
  session: Session,
  listed: Listed,
  begin: (source: { path: string; checksum: string; cloud: CloudImage }) => Promise<number>,
): Promise<number> {
  const path = listed.url
  const cloud = cloudOf(listed)
  const checksum = await checksumOf(listed)
  session.note(`downloading ${listed.name} from ${path}`)
  try {
    return await begin({ path, checksum, cloud })
  } catch (error) {
    if (envelopeOf(error, '').code !== 'IMAGE_INVALID') throw error
    const newer = await checksumOf(listed)
    if (newer === checksum) throw error
    session.note(`${listed.name} was replaced during the download: downloading the new one`)
    return begin({ path, checksum: newer, cloud })
  }
}

/** Returns what a site remembers about an image of the catalog. */
export const cloudOf = ({ arch, cpuModel, firmware, name, user }: Listed): CloudImage => ({
  name,
  user,
  arch,
  ...(firmware && { firmware }),
  ...(cpuModel && { cpuModel }),
})

/** Returns the architecture from --arch, or else the architecture of the peer's host. */
export async function archOf(session: Session): Promise<Arch> {
  const typed = session.text('arch') ?? (await session.get('host.abilities')).abilities?.arch
  if (/^(arm64|aarch64)$/i.test(typed ?? '')) return 'arm64'
  return /^(x86[-_]64|amd64|x64)?$/i.test(typed ?? '')
    ? 'x86-64'
    : usage(`--arch ${typed}: write x86-64 or arm64`)
}

async function checksumOf({ checksum, url }: Listed): Promise<string> {
  const isGiven = /^(sha(256|512):)?[0-9a-f]{64,}$/i.test(checksum)
  const list = isGiven ? '' : new URL(checksum, url).href
  const file = decodeURIComponent(new URL(url).pathname.replace(/.*\//, ''))
  const digits = digitsFor(file, isGiven ? checksum.replace(/.*:/, '') : await textAt(list))
  if (digits === undefined) throw refused(list || checksum, `it has no SHA-256 or SHA-512 of ${file}`)
  return `sha${digits.length * 4}:${digits.toLowerCase()}`
}

/**
 * Finds a file's checksum in a checksum file. It understands `DIGITS  FILE`, `DIGITS *FILE`, `SHA256 (FILE) = DIGITS`,
 * and the digits alone.
 */
function digitsFor(file: string, text: string): string | undefined {
  const lines = text.trim().split(/[\r\n]+/)
  const isOwn = (line: string): boolean => line.split(/[\s*()/]+/).includes(file)
  const own = /^\w+$/.test(text.trim()) ? lines : lines.filter(isOwn)
  return own.map((line) => DIGITS.exec(line)?.[1]).find(Boolean)
}

async function textAt(url: string): Promise<string> {
  const ended = new AbortController()
  try {
    const { body, status } = await requestUrl(url, {
      // Bypasses caches, because a proxy may hold a checksum file from another day than the image.
      headers: { 'user-agent': 'godwit', 'cache-control': 'no-cache' },
      signal: AbortSignal.any([ended.signal, AbortSignal.timeout(LIST_MS)]),
      refused: (why) => refused(url, why),
    })
    if (status !== 200) throw refused(url, `it answers ${status}`)
    let text = ''
    for await (const part of body) {
      text += Buffer.from(part).toString('latin1')
      if (text.length > LIST_BYTES_MAX) throw refused(url, 'it is too long for a list of checksums')
    }
    return text
  } catch (error) {
    throw error instanceof GodwitError ? error : refused(url, describeError(error))
  } finally {
    ended.abort()
  }
}

const refused = (source: string, why: string): GodwitError =>
  new GodwitError({
    code: 'SOURCE_REFUSED',
    source,
    why: `${why}. A mirror or another address goes into /etc/godwit/catalog.yaml`,
  })
