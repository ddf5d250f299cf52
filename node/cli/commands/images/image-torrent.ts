/** `image publish` and `image unpublish`. */
import { resolve } from 'node:path'
import { type Command, instead, OWN } from '../../command.ts'
import { usage } from '../../failures.ts'
import { writtenByPeer } from '../../named-files.ts'
import { DETACH, JOB_TIMEOUT, start } from '../job.ts'
import { IMAGE } from '../arguments.ts'
import { view } from '../../columns/column.ts'
import type { Answer } from '../../../rpc/operations.ts'

export const IMAGE_PUBLISH: readonly Command[] = [
  {
    name: 'image publish',
    summary: 'Publish an image for BitTorrent clients',
    about:
      'This peer serves the image until `godwit image unpublish`, also after a restart. Anyone who has the .torrent and reaches ' +
      'the address can read the image. Only the given trackers are told of it.',
    arguments: [IMAGE],
    options: [
      {
        flags: '--torrent <file>',
        summary: 'where to write the .torrent (required)',
        file: 'written',
      },
      {
        flags: '--listen <address:port>',
        summary: 'address to listen on; without it, torrent.listen of the configuration',
      },
      { flags: '--tracker <url>', summary: 'announce it to this tracker (http, https or udp)', repeat: true },
      { flags: '--private', summary: 'let clients find each other by the trackers only' },
      DETACH,
    ],
    examples: [
      [
        'image publish debian-13 --torrent debian-13.torrent --listen 192.0.2.7:6881',
        'write the .torrent and print a magnet link',
      ],
      [
        'image publish debian-13 --torrent d.torrent --tracker udp://tracker.example.org:6969',
        'announce it to a tracker',
      ],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: (session) => {
      const file = session.text('torrent')
      if (file === undefined)
        return usage('--torrent is missing: the file to write', 'godwit image publish --help')
      const params = {
        name: session.word('image'),
        listen: session.text('listen') ?? '',
        trackers: session.list('tracker'),
        private: session.has('private'),
      }
      return writtenByPeer(session, resolve(session.io.cwd, file), (path, needs) =>
        start(session, 'image.publish', { ...params, path }, needs),
      )
    },
  },
  {
    name: 'image unpublish',
    summary: 'Stop publishing an image',
    arguments: [IMAGE],
    examples: [['image unpublish debian-13', 'BitTorrent clients cannot download it any more']],
    views: { 'image-unpublished': view<Answer<'image.unpublish'>>('name', ['name', 'id']) },
    ending: instead<Answer<'image.unpublish'>>(({ name }) => `image ${name} is no longer published`),
    timeout: '30s',
    method: 'image.unpublish',
    kind: 'image-unpublished',
  },
]
