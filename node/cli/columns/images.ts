/** Columns of the `image` commands. */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import type {
  CopiesView,
  ImageView,
  KeptView,
  LocationView,
  PinView,
  PlanView,
  PruneItem,
} from '../../rpc/views.ts'
import { humanShare } from '../output/human.ts'
import {
  bytes,
  count,
  list,
  mark,
  rtt,
  seen,
  share,
  shortId,
  time,
  view,
  type Views,
  WIDE,
  yesNo,
} from './column.ts'
import type { Answer } from '../../rpc/operations.ts'
import { many } from '../../base/phrases.ts'
import type { Listed } from '../catalog/catalog.ts'

export const IMAGES: Views = {
  'catalog-image': view<Listed>('name', [
    'name',
    'arch',
    'user',
    'image',
    { key: 'url', wide: true, value: (v) => v.url },
    { key: 'checksum', wide: true, value: (v) => v.checksum },
  ]),
  image: view<ImageView>('name', [
    'name',
    shortId('id', (v) => v.id),
    bytes('size', (v) => v.bytes),
    bytes('data', (v) => v.dataBytes),
    {
      key: 'here',
      right: true,
      value: (v) => v.chunks - v.missing,
      text: (v) =>
        v.counting === true
          ? 'counting'
          : v.missing === 0 && v.chunks > 0
            ? 'all'
            : humanShare((v.chunks - v.missing) / Math.max(1, v.chunks)),
    },
    bytes('held', (v) => v.heldBytes),
    yesNo('pinned', (v) => v.pinned),
    { key: 'used-by', value: (v) => list(v.usedBy) },
    seen,
    count('chunks', (v) => v.chunks, WIDE),
    count('missing', (v) => v.missing, WIDE),
    { key: 'site', wide: true, value: (v) => v.site },
    { key: 'kept-for', wide: true, value: (v) => list(v.kept) },
    {
      key: 'published',
      wide: true,
      value: (v) => list(v.published.map(({ address, infoHash }) => `${infoHash}@${address}`)),
    },
    {
      key: 'kind',
      value: ({ container }) =>
        container === undefined ? 'disk' : container.system === true ? 'system' : 'container',
    },
    { key: 'arch', value: (v) => v.container?.arch ?? '' },
    { key: 'digest', wide: true, value: (v) => v.container?.digest ?? '' },
    { key: 'copies', wide: true, value: (v) => v.copies ?? null },
    { key: 'keepers', value: (v) => list(v.keepers ?? []) },
  ]),
  'image-location': view<LocationView>('peer', [
    { key: 'peer', value: (v) => v.peer, text: (v) => (v.self ? `${v.peer} *` : v.peer) },
    'site',
    { key: 'near', value: (v) => v.near, text: (v) => (v.near ? 'near' : 'far') },
    { key: 'holds', value: (v) => v.holds, text: (v) => mark(v.holds, v) },
    share('share', (v) => v.share),
    count('chunks', (v) => v.chunks),
    bytes('stored', (v) => v.storedBytes),
    seen,
    'why',
    { ...rtt, wide: true },
    yesNo('manifest', (v) => v.manifest, WIDE),
    count('of', (v) => v.of, WIDE),
  ]),
  'image-plan': view<PlanView>(
    ({ name, id }) => name || id,
    [
      { key: 'image', value: (v) => v.name || v.id },
      bytes('size', (v) => v.bytes),
      bytes('to-fetch', (v) => v.contentBytes),
      bytes('whole', (v) => v.storedBytes),
      bytes('wire', (v) => v.wireBytes),
      count('chunks', (v) => v.chunks),
      count('by-blocks', (v) => v.blockChunks),
      count('nowhere', (v) => v.nowhere),
    ],
    planDetails,
  ),
  'image-pin': view<PinView>(
    ({ name, image }) => name || image,
    [
      { key: 'image', value: (v) => v.name || v.image },
      'peer',
      yesNo('pinned', (v) => v.pinned),
      count('chunks', (v) => v.chunks),
      count('missing', (v) => v.missing),
    ],
  ),
  'image-copies': view<CopiesView>('name', [
    'name',
    shortId('id', (v) => v.id),
    'site',
    count('copies', (v) => v.copies),
    { key: 'keepers', value: (v) => list(v.keepers) },
    yesNo('copying', (v) => v.copying === true),
    { key: 'why', value: (v) => v.reasons.join('; ') },
  ]),
  'image-removed': view<Answer<'image.remove'>>('name', [
    'name',
    shortId('id', (v) => v.id),
    count('versions', (v) => v.versions.length),
    { key: 'used-by', value: (v) => list(v.usedBy) },
    { key: 'kept-for', wide: true, value: (v) => list(v.kept) },
  ]),
  'kept-copy': view<KeptView>('name', [
    { key: 'vm', value: (v) => v.vm, text: (v) => v.vmName ?? v.vm },
    time('since', (v) => v.since),
    bytes('bytes', (v) => v.bytes),
    { key: 'elsewhere', value: (v) => v.elsewhere, text: (v) => v.elsewhere || 'unknown' },
    {
      key: 'images',
      value: (v) => list(v.images),
      text: (v) => list(v.images.map((id) => id.slice(0, 12))),
    },
    'name',
  ]),
  room: view<Answer<'df'>[number]>(
    ({ kind, name }) => name || kind,
    [
      'pool',
      'kind',
      'name',
      bytes('bytes', (v) => v.bytes),
      share('share', (v) => v.share),
      { key: 'to-free', value: (v) => v.next },
    ],
  ),
  'prune-item': view<PruneItem>(
    ({ name, id }) => name || id,
    [
      'kind',
      { key: 'name', value: (v) => v.name || v.id.slice(0, 12) },
      bytes('bytes', (v) => v.bytes),
      {
        key: 'frees',
        right: true,
        value: (v) => v.frees ?? null,
        text: (v) => (v.frees === undefined ? '' : humanBytes(v.frees)),
      },
      {
        key: 'goes',
        title: 'delete',
        value: (v) => v.drops,
        text({ drops }, _, isBrief) {
          if (isBrief) return drops ? 'yes' : 'no'
          return drops ? 'goes' : 'stays'
        },
      },
      'why',
      { key: 'id', wide: true, value: (v) => v.id },
    ],
  ),
}

function planDetails(plan: PlanView): object {
  const { askedBytes, atMostChunks, blockChunks, chunks, guessedChunks } = plan
  const { links, manifestBytes, silent, unable } = plan
  return {
    ...(blockChunks > 0 && {
      blocks: `for ${blockChunks} of ${many(chunks, 'chunk')} only new blocks are sent`,
    }),
    ...(guessedChunks > 0 && {
      estimate: `extrapolated for ${guessedChunks} of them; it may be off by a tenth`,
    }),
    ...(atMostChunks > 0 && {
      'at most': `${atMostChunks} of ${many(chunks, 'chunk')} count as whole; less may be sent`,
    }),
    links: Object.fromEntries(
      links.map(({ near, peers, site, wireBytes, wireBytesMax, wireBytesMin }) => [
        site,
        `${humanBytes(wireBytes)} from ${many(peers, 'peer')}, ${near ? 'near' : 'far'}` +
          (wireBytesMax > wireBytesMin
            ? ` (${humanBytes(wireBytesMin)} to ${humanBytes(wireBytesMax)})`
            : ''),
      ]),
    ),
    ...(silent.length > 0 && { silent }),
    ...(unable.length > 0 && { unable }),
    ...(manifestBytes > 0 && { manifest: `${humanBytes(manifestBytes)} received for this plan, and kept` }),
    ...(askedBytes > 0 && { asked: `${humanBytes(askedBytes)} sent and received for this plan` }),
  }
}
