/**
 * `image import`: stores an image from a file, a disk or a command of this host, a registry, a torrent or a web server, and names it
 * at this site. What an import has stored is deleted when it fails, unless it is a download that can continue.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { RUNTIMES } from '../../../protocols/features.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { withoutSecrets } from '../../../protocols/url-secrets.ts'
import { isPeerAddress } from '../../../migration/torrent/magnet.ts'
import { sourceKind } from '../../../migration/torrent/source.ts'
import { isRegistry } from '../../../storage/images/container-source.ts'
import { shownPath } from '../../../storage/pipe-path.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import type { Params } from '../../rpc/operations.ts'
import type { Imported } from '../../drivers/image-files.ts'
import { transferOutside } from '../../toolkit/old/outside-transfers.ts'
import { checkName } from './names.ts'
import { isFull } from './store/quota.ts'

export const IMAGE_IMPORT = {
  'image.import'(context, { params, done }) {
    const fault = containerFault(context, params)
    if (fault !== undefined) return done(failed(fault))
    checkName(context, params.name, params.replace, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const job = startImport(context, params)
      context.jobs.accept(job, undefined, () => done(ok({ job })))
    })
  },
} satisfies HandlersCb

function containerFault(
  { agreement }: Context,
  { bwlimit, checksum, container, format, path }: Params<'image.import'>,
): Failure | undefined {
  if (container === undefined && !isRegistry(path)) return undefined
  const usage = (why: string): Failure => ({ code: 'USAGE', why })
  if (format !== 'auto') return usage('--format is for disks, not for containers')
  if (isRegistry(path) && checksum !== '')
    return usage('a registry takes no --checksum: end the source with @sha256:HEX')
  if (isRegistry(path) && bwlimit !== undefined) return usage('a pull from a registry takes no --bwlimit')
  return agreement.site.lacks(RUNTIMES)
}

function startImport(context: Context, params: Params<'image.import'>): string {
  const { agreement, jobs, ports, retention } = context
  const { name, path, format, replace } = params
  const job = newUlid(ports.clock.wallMs(), ports.dice)
  const storeBytes = ports.chunks.bytes()
  /** Why this peer has stopped the import. */
  let stopped: Failure | undefined
  const stop = (failure: Failure): void => {
    stopped ??= failure
    transfer.cancel()
  }
  const space = retention.quota.watch(`import of ${name}`, stop)
  const stored: Done<Imported> = (outcome) => {
    if (!outcome.ok)
      return space.settled(() => {
        space.release()
        const failure = stopped ?? outcome.failure
        const end = (): void => jobs.end(job, failure)
        // Nothing was stored of a file that is not an image.
        if (ports.chunks.bytes() === storeBytes) end()
        else cleanUp(context, path, failure, end)
      })
    space.release()
    const { container, manifest, dataBytes, newBytes, notes = [] } = outcome.value
    const { image, bytes } = manifest
    jobs.progress(job, { phase: 'naming', logicalBytes: bytes, dedupBytes: newBytes })
    agreement.proposeSite(
      {
        kind: 'image-name',
        name,
        image,
        bytes,
        dataBytes,
        ...(container && { container }),
        ...(replace && { replaces: true }),
      },
      (named) => {
        if (!named.ok) return jobs.end(job, named.failure)
        ports.directory.provide(image)
        const note = notes.length > 0 && { note: notes.join('; ') }
        jobs.end(job, undefined, { result: { image, name, ...note } })
      },
    )
  }
  jobs.begin(job, 'image-import', name, () =>
    stop({ code: 'MOVE_CANCELLED', vm: name, why: 'cancelled by the operator' }),
  )
  const importHere = (count: (bytes: number) => void, ended: Done<Imported>): { cancel(): void } => {
    let wireBytes = 0
    const onPulled = (doneBytes: number, totalBytes: number): void => {
      count(doneBytes - wireBytes)
      wireBytes = doneBytes
      const step = doneBytes < totalBytes ? { name: 'pulling', doneBytes, totalBytes } : null
      jobs.progress(job, { phase: step?.name ?? 'converting', step, wireBytes })
    }
    const onProgress = (doneBytes: number, totalBytes: number): void => {
      // Of a stream only the part is known that has arrived.
      space.expects(totalBytes === 0 ? doneBytes : totalBytes)
      jobs.progress(job, { phase: 'importing', doneBytes, totalBytes })
    }
    return ports.images.import(path, format, onProgress, ended, { ...termsOf(params), onPulled })
  }
  const transfer = isRegistry(path)
    ? transferOutside(
        context,
        { url: path, purpose: 'images', onWait: jobs.onWait(job), start: importHere },
        stored,
      )
    : sourceKind(path) === 'host'
      ? importHere(() => {}, stored)
      : importFromOutside(context, params, job, (contentBytes) => space.expects(contentBytes), stored)
  return job
}

const termsOf = ({ path, checksum, container, file }: Params<'image.import'>) => ({
  container,
  ...(checksum !== '' && { checksum }),
  ...(file !== '' && { file }),
  label: shownPath(path),
})

/** Deletes what a failed import has stored. An interrupted download stays for the next attempt, unless there is no room. */
function cleanUp({ ports, retention }: Context, path: string, failure: Failure, done: () => void): void {
  const collect = (): void => retention.garbage.freeSpace(done)
  if (sourceKind(path) === 'host' || !isFull(failure)) return collect()
  ports.gateway.unfinished((unfinished) => {
    const own =
      unfinished.ok && unfinished.value.find(({ source }) => source === withoutSecrets(shownPath(path)))
    if (!own) return collect()
    ports.gateway.deleteUnfinished(own.id, collect)
  })
}

/** From a torrent or a web server, through the gateway. @param onSize Called whenever the size is known better. */
function importFromOutside(
  context: Context,
  { path, format, file, peers, dht, checksum, container, bwlimit }: Params<'image.import'>,
  job: string,
  onSize: (contentBytes: number) => void,
  done: Done<Imported>,
): { cancel(): void } {
  const invalid = peers.find((peer) => !isPeerAddress(peer))
  if (invalid !== undefined) {
    done(failed({ code: 'USAGE', why: `${invalid} is not the ADDRESS:PORT of a BitTorrent client` }))
    return { cancel: () => {} }
  }
  const { jobs, ports } = context
  const start = (count: (bytes: number) => void, ended: Done<Imported>): { cancel(): void } => {
    let countedBytes = 0
    return ports.gateway.fetch(
      { source: path, format, file, peers, dht, checksum, container, bytesPerSecond: bwlimit },
      (figures) => {
        if (figures.totalBytes > 0) onSize(figures.totalBytes)
        count(Math.max(0, figures.wireBytes - countedBytes))
        countedBytes = Math.max(countedBytes, figures.wireBytes)
        jobs.progress(job, figures)
      },
      ended,
    )
  }
  return transferOutside(context, { url: path, purpose: 'images', onWait: jobs.onWait(job), start }, done)
}
