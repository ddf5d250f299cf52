/** When a guest counts as booted, and what its last words on a console mean. */
import test from 'ava'
import { deadEndIn } from '../../../node/drivers/qemu/agent/signs-of-life.ts'
import { type BootTrial, judgeBoot, type Life, withChecks } from '../../../node/vm/boot-trial.ts'

const LOOKS: Readonly<Record<string, Omit<Life, 'boot'>>> = {
  b: { sign: 'balloon' },
  a: { sign: 'agent' },
  f: { deadEnd: 'firmware' },
  '.': {},
}

/** Judges a look every 5 s. Each letter is one look, and `|` is a reset. */
function after(looks: string): BootTrial | undefined {
  let trial: BootTrial | undefined
  let nowMs = 0
  for (const [boot, letters] of looks.split('|').entries())
    for (const letter of letters)
      trial = judgeBoot(trial, { boot: `${boot}`, ...LOOKS[letter] }, (nowMs += 5_000))
  return trial
}

test('only a sign that lasts through one boot counts', (t) => {
  const states = {
    '.....': 'silent',
    '..bbbb': 'starting',
    '..bbbbb': 'booted',
    '..bbaaa': 'booted',
    'bb.bb': 'booted',
    'bbbb.': 'starting',
    'bbbb...': 'silent',
    'bbbb...bbbb': 'starting',
    'bbbb|bbbb|bbbb': 'starting',
    'bbbb|..bbbbb': 'booted',
    f: 'silent',
    ff: 'failed',
    'f|f': 'silent',
    'f.f': 'silent',
  }
  for (const [looks, state] of Object.entries(states)) t.is(`${after(looks)?.state}`, state, looks)
})

test('the answer names the sign, and remembers one from before a reset', (t) => {
  t.like(after('bbaaa'), { why: 'its agent answers' })
  t.like(after('b|.'), { hasGivenSign: true, wasReset: true, why: 'it has stopped giving a sign of life' })
})

test('no other sign counts while a check fails', (t) => {
  t.is(withChecks({ boot: '1', sign: 'agent' }, false).sign, undefined)
  t.is(withChecks({ boot: '1' }, true).sign, 'check')
})

test('a console shows a dead end only while that is the last thing on it', (t) => {
  const ends = [
    ['Boot failed: not a bootable disk   No bootable device.      ', 'firmware'],
    ['\x1b[08;01H\x1b[1m\x1b[33m\x1b[40mShell> \x1b[0m\x1b[37m\x1b[40m', 'firmware'],
    ['error: no such partition.\r\ngrub rescue> ', 'boot-loader'],
    ['(initramfs) \x1b[6n[   41.2] random: crng init done\r\n', 'initramfs'],
    ['[ 9.1] ---[ end Kernel panic - not syncing: Attempted to kill init! ]---\r\n', 'panic'],
    ['>>Start PXE over IPv4.', undefined],
    ['Shell> fs0:\\linux.efi\r\nLinux version 6.1', undefined],
    ['(initramfs) exit\r\nweb login: ', undefined],
  ] as const
  for (const [text, end] of ends) t.is(deadEndIn(text), end, text)
})
