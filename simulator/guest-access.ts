/** A fake of access to guests: a console that echoes its input, a shell, and the logs of the simulated hypervisor. */
import type { ConsoleWire, GuestPort, GuestVm } from '../node/drivers/guest-port.ts'
import type { Life } from '../node/vm/boot-trial.ts'
import { type Done, failed, ok } from '../protocols/outcome.ts'
import type { SimHypervisor } from './hypervisor.ts'
import type { World } from './world.ts'

const TURN_MS = 1
/** A real look at a guest waits this long for its agent. */
const NO_AGENT_MS = 3_000

export function simGuestAccess(
  world: World,
  hypervisor: () => SimHypervisor,
  fails: (vm: GuestVm, check: string) => boolean,
  lifeOf: (vm: GuestVm) => Partial<Life>,
): GuestPort {
  const soon = (run: () => void): void => void world.after(TURN_MS, run)
  const refuse = ({ name: vm }: GuestVm, what: 'screen', done: Done<never>): void =>
    soon(() => done(failed({ code: 'GUEST_UNREACHABLE', vm, what, why: 'layout' })))
  const openConsole = ({ id, name }: GuestVm, done: Done<ConsoleWire>): void =>
    hypervisor().inspect((outcome) => {
      const runs = outcome.ok && outcome.value.some(({ vm }) => vm === id)
      if (runs) return done(ok(echo(soon)))
      done(failed({ code: 'GUEST_UNREACHABLE', vm: name, what: 'console', why: 'off' }))
    })
  return {
    console: openConsole,
    screen: (vm, done) => refuse(vm, 'screen', done),
    run: (vm, { args }, done) => {
      const code = fails(vm, args.at(-1) ?? '') ? 1 : 0
      const nothing = new Uint8Array(0)
      soon(() => done(ok({ code, output: nothing, errors: nothing, isCut: false })))
      return () => {}
    },
    connect: (vm, { address, path: asked, port }, _timeoutMs, done) => {
      const path = `${address}:${port}`
      const refused = failed({ code: 'IO', path, why: 'connection refused' })
      soon(() =>
        done(
          fails(vm, asked === undefined ? `tcp:${port}` : `http:${port}${asked}`) ? refused : ok(undefined),
        ),
      )
    },
    dial: ({ name: vm }, _path, port, done) =>
      soon(() =>
        done(failed({ code: 'GUEST_UNREACHABLE', vm, what: `port ${port}`, why: 'connection refused' })),
      ),
    life: (vm, done) =>
      void world.after(lifeOf(vm).sign === 'agent' ? TURN_MS : NO_AGENT_MS, () => {
        const boot = hypervisor().bootOf(vm.id)
        if (boot !== undefined) return done(ok({ boot, ...lifeOf(vm) }))
        done(failed({ code: 'GUEST_UNREACHABLE', vm: vm.name, what: 'agent', why: 'off' }))
      }),
    addresses: (_vm, _macs, done) => soon(() => done(ok([]))),
    log: (vm, _after, done) =>
      hypervisor().serialLog(vm, 1_000, (outcome) =>
        done(
          outcome.ok
            ? ok({
                text: outcome.value.map((line) => `${line}\n`).join(''),
                cursor: '',
                hasMore: false,
                isCut: false,
              })
            : outcome,
        ),
      ),
    putEarlierLog: (_vm, _log, done) => soon(() => done(ok(undefined))),
    hasEarlierLog: (_vm, done) => soon(() => done(ok(true))),
  }
}

function echo(soon: (run: () => void) => void): ConsoleWire {
  let onData = (_bytes: Uint8Array): void => {}
  let onClose = (): void => {}
  return {
    recent: Buffer.from('login: '),
    isReadOnly: false,
    write: (bytes) => {
      const copy = Uint8Array.from(bytes)
      soon(() => onData(copy))
      return true
    },
    onData: (handler) => void (onData = handler),
    onDrain: () => {},
    onClose: (handler) => void (onClose = handler),
    pause: () => {},
    resume: () => {},
    close: () => soon(() => onClose()),
  }
}
