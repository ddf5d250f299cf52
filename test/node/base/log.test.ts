import test from 'ava'
import { lineWriter, openLog } from '../../../node/base/log.ts'

test('a line is JSON with its level, and no secret', (t) => {
  const lines: string[] = []
  const log = openLog('info', false, (line) => void lines.push(line))
  const deep = { peers: [{ hello: { joinToken: 'SECRET', tokens: 2, private_key: Buffer.from('SECRET') } }] }
  const spec = { cloudInit: { userData: 'SECRET' } }
  log.info({ token: 'gdw1-SECRET', hello: { secret: 'SECRET' }, deep, spec, vm: 'web\u009b2J\u202e' }, 'told')
  log.debug({}, 'not said at this level')
  t.is(lines.length, 1)
  t.notRegex(lines.join(''), /SECRET/)
  t.notRegex(lines.join(''), /[^\P{Cc}\n]|\p{Bidi_Control}/u)
  t.like(JSON.parse(lines[0] ?? ''), {
    level: 'info',
    vm: 'web\u009b2J\u202e',
    msg: 'told',
    token: '[redacted]',
  })
})

test('a line is written whole, and one that is given up does not spoil the next', (t) => {
  let text = ''
  let room = 0
  const write = lineWriter((bytes, at) => {
    if (room === 0) throw Object.assign(new Error('full'), { code: 'EAGAIN' })
    const taken = Buffer.from(bytes).toString('utf8', at, at + Math.min(2, room))
    room -= taken.length
    text += taken
    return taken.length
  })
  for (const [line, place] of [
    ['first\n', 100],
    ['second\n', 3],
    ['third\n', 0],
    ['fourth\n', 100],
  ] as const) {
    room = place
    write(line)
  }
  t.is(text, 'first\nsec\nfourth\n')
})

test('under journald a line begins with its priority', (t) => {
  const lines: string[] = []
  const log = openLog('debug', true, (line) => void lines.push(line))
  log.debug({}, 'a')
  log.info({}, 'a')
  log.warn({}, 'a')
  log.error({}, 'a')
  t.deepEqual(
    lines.map((line) => line.slice(0, 4)),
    ['<7>{', '<6>{', '<4>{', '<3>{'],
  )
})
