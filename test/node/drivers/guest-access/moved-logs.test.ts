/** A VM takes its serial log with it at each move, and never gets an older one back from a host that it left before. */
import test from 'ava'
import { MovedLogs } from '../../../../node/drivers/guest-access/moved-logs.ts'
import type { GuestPort } from '../../../../node/drivers/guest-port.ts'
import type { Epoch } from '../../../../protocols/epoch.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import type { Transport } from '../../../../protocols/transport.ts'

const MOVED: Epoch = [0, 2, 0, 1]
const vm = 'aaaaaaaa-01JD0000000000000000000VM1'

/** Hosts that are all connected, in the order of their names; each answers at once. */
function hostsNamed(...names: string[]): Map<string, { logs: MovedLogs; text: string }> {
  const hosts = new Map<string, { logs: MovedLogs; text: string }>()
  for (const self of names) {
    const guests = {
      log: (_vm: string, _after: string, done: Done<object>) =>
        done(ok({ text: hosts.get(self)?.text ?? '' })),
      hasEarlierLog: (_vm: string, done: Done<boolean>) => done(ok(false)),
      putEarlierLog(_vm: string, log: Uint8Array, done: Done<void>) {
        Object.assign(hosts.get(self) as object, { text: Buffer.from(log).toString() })
        done(ok(undefined))
      },
    } as unknown as GuestPort
    const transport = {
      connected: () => names.filter((name) => name !== self),
      request: (to: string, _protocol: string, frame: Uint8Array, _ms: number, done: Done<Uint8Array>) =>
        hosts.get(to)?.logs.answer(self, frame, done),
    } as unknown as Transport
    hosts.set(self, { logs: new MovedLogs({ guests, transport, name: self, wallMs: () => 0 }), text: '' })
  }
  return hosts
}

test('a VM that moves twice arrives with the log of its last host', (t) => {
  const hosts = hostsNamed('a', 'b', 'c')
  const said = (name: string): string => hosts.get(name)?.text ?? ''
  const move = (from: string, to: string): void => {
    hosts.get(from)?.logs.keep(vm, () => Object.assign(hosts.get(from) as object, { text: '' }))
    hosts.get(to)?.logs.fetch(vm, MOVED, () => {})
  }
  Object.assign(hosts.get('a') as object, { text: 'first' })
  move('a', 'b')
  t.regex(said('b'), /^first\r\n\[godwit: moved here from a/)
  Object.assign(hosts.get('b') as object, { text: `${said('b')}second` })
  move('b', 'c')
  t.regex(said('c'), /^first[\s\S]*second\r\n\[godwit: moved here from b/)
})
