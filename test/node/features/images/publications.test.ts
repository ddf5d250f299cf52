import test from 'ava'
import { imageOf, range } from '../../../migration/swarm/support.ts'
import type { Gateway } from '../../../../migration/torrent/gateway.ts'
import { Publications } from '../../../../node/features/images/store/publications.ts'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { nothingOutside } from '../../../../simulator/no-gateway.ts'
import { eventLog } from '../../../../node/base/events/event-log.ts'
import { silentLog } from '../../../../node/base/log.ts'
import { SimJournal } from '../../../../simulator/journal.ts'
import { type ImageHost, runnerOf, Scene } from './scene.ts'

test('a publication that cannot be recorded is not served, and an earlier one stays', (t) => {
  const image = imageOf(range(0, 1))
  const scene = new Scene(1, [[image]])
  const [host] = scene.hosts as [ImageHost]
  const { peer, store } = host
  let servedOn: number | undefined
  const gateway: Gateway = {
    ...nothingOutside(scene.stage.world),
    hash(_manifest, _pieceBytes, _onProgress, done) {
      done(ok(new Uint8Array(20)))
      return { cancel: () => {} }
    },
    saveTorrent: (_infoHash, _torrent, _path, done) => done(ok(undefined)),
    readTorrent: (_infoHash, done) => done(ok(new Uint8Array())),
    serve({ listen }, done) {
      servedOn = listen.port
      done(ok({ address: '' }))
    },
    unserve(_infoHash, done) {
      servedOn = undefined
      done(ok(undefined))
    },
  }
  const { clock } = peer.sim.life
  const events = eventLog({ clock, journal: new SimJournal(scene.stage.world, 'p0'), log: silentLog })
  const ports = { clock, events, gateway, manifests: peer.manifests, store }
  const budget = { isMetered: () => false, isSpent: () => false, count: () => {} }
  const publications = new Publications(ports, '', () => ({ release: () => {} }), budget)
  const publish = (port: number, written: Outcome<void>): number | undefined => {
    store.write = (_ops, _sync, done) => done(written)
    const terms = { name: 'disk.raw', listen: `127.0.0.1:${port}`, trackers: [], private: false, path: '' }
    runnerOf(host).run(publications.publish(image.manifest, terms, () => {}, new AbortController().signal))
    scene.run(1_000)
    return servedOn
  }
  const refused = failed({ code: 'STOPPING', peer: 'p0' })
  t.is(publish(7001, refused), undefined)
  t.is(publish(7002, ok(undefined)), 7002)
  t.is(publish(7003, refused), 7002)
})
