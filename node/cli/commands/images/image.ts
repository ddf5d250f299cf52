/** Commands for images: immutable disks from which VMs start. */
import { existsSync } from 'node:fs'
import { isAbsolute, resolve } from 'node:path'
import { EXPORT_FORMATS, IMAGE_FORMATS } from '../../../../storage/images/image-reader.ts'
import { bwlimitFlag, bwlimitOf } from '../../input/bwlimit.ts'
import { type Command, OWN } from '../../command.ts'
import { usage } from '../../failures.ts'
import { confirmed } from '../../input/confirmation.ts'
import { readByPeer, writtenByPeer } from '../../named-files.ts'
import { EXIT_PARTIAL, SKIP_DAMAGED, skipParams } from '../../output/skipped-text.ts'
import type { Session } from '../../session.ts'
import { remoteOf } from '../../socket-path.ts'
import { withInput, withOutput } from '../../standard-streams.ts'
import { IMAGE_NAMES } from './image-names.ts'
import { IMAGE_LOCATIONS, IMAGE_PULL } from './image-pull.ts'
import { IMAGE_PUBLISH } from './image-torrent.ts'
import { DETACH, JOB_TIMEOUT, type Needs, start } from '../job.ts'
import { CATALOG_NAME, IMAGE } from '../arguments.ts'
import { IMAGE_KERNEL } from './image-kernel.ts'

export const IMAGE_COMMANDS: readonly Command[] = [
  {
    name: 'image import',
    guesses: ['pull', 'load', 'iso', 'image add', 'image load', 'image upload', 'image download'],
    summary: 'Import a disk or a container from a file, a device, a registry, a torrent or a web server',
    about:
      'Takes raw, qcow2, VMDK, VDI, VHD and VHDX, also compressed, in a tar archive or an OVA. A mounted device and a disk in use by a ' +
      'guest are refused. To continue an interrupted download, repeat the command. For containers it takes images of registries, ' +
      'archives of OCI and of docker save, and root file systems as tar or squashfs. A Debian package of Godwit becomes a release for the fleet of hosts.',
    arguments: [
      { name: 'name', summary: 'name of the image at this site' },
      {
        name: 'path',
        summary:
          'file, - for standard input, name of the catalog, block device, nbd+unix:///NAME?socket=/PATH, magnet link, .torrent, URL of an image or a .torrent, docker://HOST/NAME:TAG, oci-archive:FILE[:TAG], or rootfs:FILE',
        file: 'read',
      },
    ],
    options: [
      {
        flags: '--format <format>',
        summary: 'format of the image; raw takes any bytes as they are',
        choices: ['auto', ...IMAGE_FORMATS],
        otherwise: 'auto',
      },
      {
        flags: '--replace',
        summary: 'make a new version if there is an image with that name; VMs keep the one that they have',
      },
      {
        flags: '--file <file>',
        summary: 'path of the file, in an archive with several disks; or its number, in a torrent',
      },
      { flags: '--peer <address:port>', summary: 'a BitTorrent client that has the image', repeat: true },
      { flags: '--dht', summary: 'search the public DHT for BitTorrent clients' },
      { flags: '--checksum <sum>', summary: 'published SHA-256 or SHA-512 of the file' },
      {
        flags: '--arch <arch>',
        summary:
          'of a container or an image of the catalog: x86-64 or arm64; that of the peer if the image has both',
      },
      { flags: '--username <user>', summary: 'for a registry, in place of your login with docker or podman' },
      { flags: '--password-file <file>', summary: 'its password or token', file: 'read' },
      { flags: '--password-stdin', summary: 'read the password from standard input' },
      { flags: '--authfile <file>', summary: 'logins as docker and podman store them', file: 'read' },
      { flags: '--ca <file>', summary: "certificate of the registry's own CA", file: 'read' },
      { flags: '--insecure', summary: 'allow a registry with plain HTTP, or with any certificate' },
      bwlimitFlag('limit the download: 40Mbit, 5MB'),
      DETACH,
    ],
    examples: [
      ['image import debian-13 ./debian-13.qcow2', 'from a file'],
      ['image import debian-13 debian:13', 'from the catalog'],
      ['image import debian-13 https://example.org/debian-13.qcow2', 'from a web server'],
      ['image import debian-13 ./debian-13.torrent --peer 192.0.2.7:6881', 'from a BitTorrent client'],
      [
        'image import debian-13 ./new.qcow2 --replace',
        'a new version; image list shows the others as debian-13~1',
      ],
      ['image import app docker://registry.example/app:1.4', 'a container from a registry'],
      ['image import data - < data.vmdk', 'from standard input'],
      ['image import data ./data.raw --detach', 'returning the id of the job at once'],
      ["image import old 'nbd+unix:///?socket=/run/old.sock'", 'from an NBD server'],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: importImage,
  },
  {
    name: 'image catalog',
    isLocal: true,
    summary: 'List the cloud images that can be named without a download by hand',
    about:
      'The files /etc/godwit/catalog.yaml and ~/.config/godwit/catalog.yaml, or GODWIT_CATALOG, add images and mirrors.',
    examples: [['image catalog -o wide', 'with their addresses']],
    lists: true,
    async run(session) {
      const { readCatalog } = await import('../../catalog/catalog.ts')
      await session.showItem('catalog-image', readCatalog(session.io))
      return 0
    },
  },
  IMAGE_KERNEL,
  IMAGE_PULL,
  IMAGE_LOCATIONS,
  ...IMAGE_PUBLISH,
  {
    name: 'image list',
    aliases: ['ls'],
    guesses: ['images'],
    summary: 'List the images of this site',
    examples: [['image list -o wide', 'with the parts that this peer has']],
    lists: true,
    timeout: '30s',
    method: 'image.list',
    kind: 'image',
  },
  {
    name: 'image show',
    summary: 'Show an image',
    arguments: [IMAGE],
    examples: [['image show debian-13', 'its size, and the VMs that use it']],
    timeout: '30s',
    method: 'image.show',
    kind: 'image',
  },
  ...IMAGE_NAMES,
  {
    name: 'image export',
    summary: 'Export an image to a file, or to standard output',
    about: 'The file belongs to you. Scripts replace an existing file; at a terminal the command asks first.',
    arguments: [IMAGE, { name: 'path', summary: 'file to write; - is standard output', file: 'written' }],
    options: [
      {
        flags: '--format <format>',
        summary: 'format of the file, whatever its name',
        choices: EXPORT_FORMATS,
        otherwise: 'raw',
      },
      SKIP_DAMAGED,
      DETACH,
    ],
    destroys: { what: 'a file that exists at the path' },
    examples: [
      ['image export debian-13 ./debian-13.raw', 'as a sparse file'],
      ['image export debian-13 ./debian-13.qcow2 --format qcow2', 'for other programs'],
      ['image export debian-13 - | gzip > debian-13.raw.gz', 'to another command'],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: exportImage,
  },
  {
    name: 'image verify',
    summary: 'Check an image on this peer for damage',
    arguments: [IMAGE],
    options: [DETACH],
    examples: [['image verify debian-13', 'read all of it and compare the checksums']],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: (session) => start(session, 'image.verify', { name: session.word('image') }),
  },
]

async function importImage(session: Session): Promise<number> {
  const common = {
    name: session.word('name'),
    format: session.text('format') ?? 'auto',
    replace: session.has('replace'),
    file: session.text('file') ?? '',
    peers: session.list('peer'),
    dht: session.has('dht'),
    checksum: checksumOf(session),
    bwlimit: bwlimitOf(session),
  }
  if (isOfCatalog(session)) return importListed(session, common)
  const { container, typed } = await (await import('./image-container.ts')).sourceOf(session)
  const params = { ...(container && { container }), ...common }
  const begin = (path: string, needs?: Needs): Promise<number> =>
    start(session, 'image.import', { ...params, path }, needs)
  if (typed === '-') return withInput(session, (path) => begin(path, 'command'))
  const path = located(session.io.cwd, typed)
  if (isAbsolute(path) && /\.deb$/i.test(path) && params.format === 'auto')
    return (await import('./image-release.ts')).importRelease(session, path, params)
  if (isAbsolute(path)) return readByPeer(session, path, begin)
  if (/^nbd/i.test(path) && (await remoteOf(session.io)) !== undefined)
    usage('a peer at another machine reaches no NBD export of this one: copy it to a file, and import that')
  if (!/^(https?|docker):/i.test(path)) return begin(path)
  return begin(path).catch((error: unknown) => {
    if (lacksProxy(session, error))
      session.note(
        'the peer downloads, and the proxy of this shell does not count for it: set it in /etc/environment, or where `godwit up` runs',
      )
    throw error
  })
}

function isOfCatalog(session: Session): boolean {
  const typed = session.word('path')
  const isArchive = /^(rootfs|[a-z]+-archive):/i.test(typed)
  const isFile = !session.io.namesNoFiles && existsSync(resolve(session.io.cwd, typed))
  return CATALOG_NAME.test(typed) && !isArchive && !isFile
}

async function importListed(session: Session, params: object): Promise<number> {
  const { findListed, readCatalog } = await import('../../catalog/catalog.ts')
  const { archOf, download } = await import('../../catalog/download.ts')
  const listed = findListed(readCatalog(session.io), session.word('path'), await archOf(session))
  const checksum = checksumOf(session) || listed.checksum
  return download(session, { ...listed, checksum }, (source) =>
    start(session, 'image.import', { ...params, ...source }),
  )
}

/** Returns whether the peer failed to connect without a proxy, while this command's environment has a proxy. */
const lacksProxy = ({ io }: Session, error: unknown): boolean =>
  Object.entries(io.env).some(([name, value]) => /^(https?|all)_proxy$/i.test(name) && value !== '') &&
  error instanceof Error &&
  /\b(getaddrinfo|connect) E[A-Z]|it says nothing|dial tcp/.test(error.message) &&
  !/the proxy|proxyconnect/.test(error.message)

async function exportImage(session: Session): Promise<number> {
  const typed = session.word('path')
  const params = {
    name: session.word('image'),
    format: session.text('format') ?? 'raw',
    ...skipParams(session),
  }
  let isPartial = false
  // An export that has skipped blocks is complete as a file, so its last bytes are waited for as after a success.
  const write = async (path: string, needs?: Needs): Promise<number> => {
    const exit = await start(session, 'image.export', { ...params, path }, needs)
    isPartial = exit === EXIT_PARTIAL
    return isPartial ? 0 : exit
  }
  const withSkipped = (exit: number): number => (isPartial ? EXIT_PARTIAL : exit)
  if (typed === '-') return withSkipped(await withOutput(session, (path) => write(path, 'standard output')))
  const path = resolve(session.io.cwd, typed)
  if (existsSync(path) && !(await confirmed(session, `an export over ${typed}`, `Replace ${typed}?`)))
    return 1
  return withSkipped(await writtenByPeer(session, path, write, 0o600))
}

/**
 * Returns the value of --checksum with its algorithm. Files such as SHA256SUMS have only the digits, so the algorithm
 * is inferred from their length.
 */
function checksumOf(session: Session): string {
  const text = session.text('checksum') ?? ''
  if (/^[0-9a-f]{64}$/i.test(text)) return `sha256:${text}`
  return /^[0-9a-f]{128}$/i.test(text) ? `sha512:${text}` : text
}

/** Makes a relative path absolute, because the peer has another working directory. URLs are left unchanged. */
const located = (cwd: string, typed: string): string =>
  /^(nbd\+unix:|magnet:|(https?|docker):\/\/)/i.test(typed) ? typed : resolve(cwd, typed)
