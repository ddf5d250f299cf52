/**
 * A fake of the BitTorrent gateway (migration/torrent/gateway.ts). It refuses all transfers, because a simulated world
 * has no peers outside its mesh.
 */
import type { Gateway } from '../migration/torrent/gateway.ts'
import { type Done, failed, ok } from '../protocols/outcome.ts'
import type { World } from './world.ts'

const TURN_MS = 1

export function nothingOutside(world: World): Gateway {
  const refuse = (done: Done<never>): { cancel(): void } => {
    world.after(TURN_MS, () => done(failed({ code: 'UNSUPPORTED', what: 'a world outside of a simulation' })))
    return { cancel: () => {} }
  }
  return {
    fetch: (_, __, done) => refuse(done),
    hash: (_, __, ___, done) => refuse(done),
    serve: (_, done) => void refuse(done),
    unserve: (_, done) => void world.after(TURN_MS, () => done(ok(undefined))),
    publications: (done) => void world.after(TURN_MS, () => done(ok([]))),
    saveTorrent: (_, __, ___, done) => void refuse(done),
    readTorrent: (_, done) => void refuse(done),
    deleteTorrent: (_, done) => void world.after(TURN_MS, () => done(ok(undefined))),
    mark: (_, __, done) => void world.after(TURN_MS, () => done(ok(undefined))),
    unfinished: (done) => void world.after(TURN_MS, () => done(ok([]))),
    deleteUnfinished: (_, done) => void world.after(TURN_MS, () => done(ok(undefined))),
  }
}
