import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { type EventEmitter, once } from 'node:events'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import test from 'ava'
import { unpack } from '../../../storage/files/import/unpacker.ts'

test('the output of a tool that ends before the first read is not lost', async (t) => {
  let ended: Promise<unknown> | undefined
  const onSpawn = (message: unknown): void =>
    void (ended = once((message as { process: EventEmitter }).process, 'exit'))
  subscribe('child_process', onSpawn)
  const { parts } = unpack('gzip', Readable.from([gzipSync('small')]), 'file')
  unsubscribe('child_process', onSpawn)
  await ended
  await setImmediate()
  t.is(await text(parts), 'small')
})
