/** The advice to start a peer, on a host with and without the systemd unit. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Session } from '../../../node/cli/session.ts'
import { withStartCommand } from '../../../node/cli/start-command.ts'
import { fakeIo } from './support.ts'

const advice = (flags = {}): Promise<string> =>
  withStartCommand('to start this one: godwit up', { flags, io: fakeIo() } as unknown as Session)

test('systemctl is advised only for the peer of an installed unit', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-unit-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  process.env['PATH'] = `${folder}:${process.env['PATH']}`
  const setUnit = (state: string): void =>
    writeFileSync(join(folder, 'systemctl'), `#!/bin/sh\necho ${state}\n`, { mode: 0o755 })
  setUnit('not-found')
  t.is(await advice(), 'to start this one: godwit up')
  setUnit('loaded')
  t.is(await advice(), 'to start this one: systemctl start godwit')
  t.is(await advice({ 'data-dir': folder }), 'to start this one: godwit up')
})
