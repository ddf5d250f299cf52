import test from 'ava'
import { lastScreen } from '../../../../node/drivers/guest-access/last-screen.ts'

const shown = (text: string): string => Buffer.from(lastScreen(Buffer.from(text))).toString()

test('the last lines are shown, from the last time the screen was cleared', (t) => {
  const lines = Array.from({ length: 200 }, (_, n) => `line ${n}\r\n`).join('')
  t.is(shown(lines).split('\r\n')[0], 'line 179')
  t.is(shown(`${lines}\u001b[2Jéditeur\r\n~`), '\u001b[2Jéditeur\r\n~')
  t.is(shown(''), '')
  t.true(shown('ü'.repeat(100_000)).length > 0)
})

test('questions to the terminal are left out, because it would answer into the guest', (t) => {
  const questions = [
    '[6n',
    '[5n',
    '[c',
    '[>c',
    '[0c',
    '[18t',
    '[?2026$p',
    'Z',
    ']11;?\u0007',
    ']10;?\u001b\\',
    'P+q544e\u001b\\',
  ]
  for (const each of questions) t.is(shown(`a\u001b${each}b`), 'ab', each)
  for (const each of ['[31m', '[2 q', '[10;20H', '[K', '[?25l', ']0;title\u0007'])
    t.is(shown(`a\u001b${each}b`), `a\u001b${each}b`)
})
