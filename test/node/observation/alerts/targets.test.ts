/** What each kind of target sends, as a server of its kind gets it. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http'
import { createServer } from 'node:net'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { mail } from '../../../../node/observation/alerts/mail.ts'
import { serviceAt, SERVICES } from '../../../../node/observation/alerts/services.ts'
import { syslog } from '../../../../node/observation/alerts/syslog.ts'
import type { AlertMessage, AlertTarget } from '../../../../node/observation/alerts/target.ts'
import { callUrl, webhook } from '../../../../node/observation/alerts/webhook.ts'
import { runCli } from '../../../../node/cli/program.ts'
import type { Service } from '../../../../node/base/config/node-config.ts'
import { listening, webServer } from '../../../protocols/web/servers.ts'
import { folderOf } from '../../../storage/folder.ts'
import { fakeIo } from '../../cli/support.ts'

const AT = '2026-11-21T12:00:00.000Z'
const messageOf = (...texts: string[]): AlertMessage => ({
  text: texts.join('\n'),
  site: 'harbour',
  peer: 'quay',
  at: AT,
  alerts: texts.map((each) => ({
    state: 'firing',
    rule: 'peer-lost',
    subject: 'harbour/mole',
    text: each,
    since: AT,
  })),
})
const HOSTILE = '@everyone <!channel> <@1> *a* & [b](c)\u001b[31m\rBcc: eve@example.org'

/** Empty if it was taken. */
const send = (target: AlertTarget, message = messageOf(HOSTILE)): Promise<string> =>
  new Promise((resolve) =>
    target.send(message, (outcome) => resolve(outcome.ok ? '' : (outcome.failure as { why: string }).why)),
  )

type Posted = { url: string; headers: IncomingHttpHeaders; body: string }

async function service(
  t: ExecutionContext,
  status = 200,
  answer = 'ok',
): Promise<{ host: string; posted: Posted[] }> {
  const posted: Posted[] = []
  const port = await webServer(t, (request, response) => {
    const { headers, url = '' } = request
    void text(request).then((body) => {
      posted.push({ url, headers, body })
      response.writeHead(status).end(answer)
    })
  })
  return { host: `127.0.0.1:${port}`, posted }
}

test('each service gets its own format, in which text stays text', async (t) => {
  const { host, posted } = await service(t)
  const title = 'godwit at harbour/quay'
  const plain = '@everyone <!channel> <@1> *a* & [b](c)Bcc: eve@example.org'
  t.is(await send(webhook(`http://${host}/services/T/B/x`, 'slack')), '')
  t.is(await send(webhook(`http://${host}/api/webhooks/1/x?thread_id=2`, 'discord')), '')
  t.is(await send(webhook(`http://:tk_1@${host}/topic`, 'ntfy')), '')
  t.is(await send(webhook(`http://${host}/push/?token=A1`, 'gotify')), '')
  const [slack, discord, ntfy, gotify] = posted as [Posted, Posted, Posted, Posted]
  t.like(JSON.parse(slack.body), {
    text: `${title}\n@everyone &lt;!channel&gt; &lt;@1&gt; *a* &amp; [b](c)Bcc: eve@example.org`,
    mrkdwn: false,
  })
  t.is(discord.url, '/api/webhooks/1/x?thread_id=2&wait=true')
  t.deepEqual(JSON.parse(discord.body), {
    content: `${title}\n${String.raw`@everyone \<!channel\> \<@1\> \*a\* & \[b\](c)Bcc: eve@example.org`}`,
    allowed_mentions: { parse: [] },
    flags: 4,
  })
  t.like(ntfy, {
    body: plain,
    headers: { 'x-title': title, 'x-priority': 'high', authorization: `Basic ${btoa(':tk_1')}` },
  })
  t.is(gotify.url, '/push/message?token=A1')
  t.like(JSON.parse(gotify.body), { title, message: plain, priority: 8 })
})

test('a storm fits the limit of each service, and says how much is missing', (t) => {
  const storm = messageOf(
    '🐦'.repeat(3_000),
    ...Array.from({ length: 1_023 }, (_, at) => `peer <${at}> does not answer`),
  )
  const rows: [Service, field: string, bytesMax: number][] = [
    ['slack', 'text', 4_000],
    ['discord', 'content', 2_000],
    ['gotify', 'message', 4_000],
    ['ntfy', '', 4_096],
  ]
  for (const [name, field, bytesMax] of rows) {
    const { body } = SERVICES[name](new URL('https://example.org/x'), storm)
    const sent = field === '' ? body : ((JSON.parse(body) as Record<string, string>)[field] ?? '')
    t.true(Buffer.byteLength(sent) <= bytesMax && sent.isWellFormed(), name)
    const shown = sent.split('\n').filter((line) => /^(peer|🐦)/u.test(line)).length
    t.true(sent.endsWith(`\nand ${1_024 - shown} more: godwit status`), name)
  }
})

test('alerts.webhook knows the URLs of Slack and Discord', (t) => {
  const rows = {
    'https://hooks.slack.com/services/T/B/x': 'slack',
    'https://discord.com/api/webhooks/1/x': 'discord',
    'https://discord.com/api/webhooks/1/x/slack': 'webhook',
    'https://example.org/api/webhooks/1/x': 'webhook',
  }
  for (const [url, name] of Object.entries(rows)) t.is(serviceAt(new URL(url)), name as Service)
})

test('a refusal and a login page are failures, which quote nothing', async (t) => {
  const refusing = await service(t, 404, 'no /secret')
  const page = await service(t, 200, '\n<!doctype html>')
  t.is(
    await send(webhook(`http://${refusing.host}/secret`, 'slack')),
    'it answered with status 404: it does not know this URL',
  )
  t.is(
    await send(webhook(`http://${page.host}/secret`, 'ntfy')),
    'it answered with a web page, not as ntfy does',
  )
  t.is(await send(webhook(`http://${page.host}/secret`)), '')
})

/** Takes mail for ops@ alone, and offers no TLS. */
async function mailServer(t: ExecutionContext): Promise<{ host: string; lines: string[] }> {
  const lines: string[] = []
  const server = createServer((socket) => {
    let isData = false
    socket.write('220 test\r\n')
    createInterface(socket)
      .on('error', () => {})
      .on('line', (line) => {
        lines.push(line)
        if (isData && line !== '.') return
        isData = line === 'DATA'
        const isRefused = /^STARTTLS|^RCPT TO:<(?!ops@)/.test(line)
        socket.write(isData ? '354 go on\r\n' : isRefused ? '550 no\r\n' : '250 ok\r\n')
      })
  })
  return { host: `127.0.0.1:${await listening(t, server)}`, lines }
}

test('a mail has one recipient, whatever its text, and a password never goes unencrypted', async (t) => {
  const { host, lines } = await mailServer(t)
  const terms = { server: `smtp://${host}`, from: 'godwit@example.org', to: 'ops@example.org' }
  t.is(
    await send(mail(terms), messageOf('mole is lost\rBcc: eve@example.org', '.', 'Bcc: eve@example.org')),
    '',
  )
  const head = lines.slice(0, lines.indexOf(''))
  t.deepEqual(
    head.filter((line) => /^(RCPT|To:|Bcc:)/.test(line)),
    ['RCPT TO:<ops@example.org>', 'To: ops@example.org'],
  )
  t.regex(head.join(''), /Subject: godwit at harbour\/quay: mole is lostBcc: eve@example.org, and 2 more/)
  t.true(lines.includes('..'))
  t.regex(await send(mail({ ...terms, to: 'nobody@example.org' })), /550 no/)
  t.regex(await send(mail({ ...terms, server: `smtp://me:hunter2@${host}?starttls=on` })), /STARTTLS/)
  t.false(lines.some((line) => line.startsWith('AUTH')))
})

test('syslog gets a record for each alert, and a port of something else is a failure', async (t) => {
  let stream = ''
  const port = await listening(
    t,
    createServer((socket) => socket.on('data', (part) => (stream += String(part)))),
  )
  t.is(await send(syslog(`tcp://127.0.0.1:${port}`), messageOf('one\n<0>forged', 'two')), '')
  t.regex(stream, new RegExp(`^<28>1 ${AT} \\S+ godwit - peer-lost - one <0>forged\n<28>1 .* - two\n$`))
  t.regex(await send(syslog(`tcp://${(await service(t)).host}`)), /it answered|ECONNRESET/)
})

test('alert test tells the result of each target, and exits with 0 only if all have the alert', async (t) => {
  const good = await service(t)
  const bad = await service(t, 401)
  const udp = createSocket('udp4')
  await once(udp.bind(0, '127.0.0.1'), 'listening')
  t.teardown(() => udp.close())
  const run = async (
    argv: string,
    variables: Record<string, string>,
  ): Promise<[exit: number, said: string]> => {
    const env = {
      GODWIT_CONFIG: '/dev/null',
      GODWIT_DATA_DIR: '/nonexistent',
      GODWIT_NAME: 'quay',
      ...variables,
    }
    let said = ''
    const write = (part: string): void => void (said += part)
    return [await runCli(argv.split(' '), { ...fakeIo(), env, out: write, err: write }), said]
  }
  const slack = { GODWIT_ALERTS_SLACK: `http://${good.host}/hunter2` }
  const rows: [variables: Record<string, string>, exit: number, said: RegExp][] = [
    [{}, 2, /quay has no target for alerts[^]*alerts.mailTo and alerts.mailServer/],
    [slack, 0, /alerts.slack +arrived/],
    [
      { ...slack, GODWIT_ALERTS_NTFY: `http://${bad.host}/hunter2` },
      1,
      /arrived.*\nalerts.ntfy +failed +it answered with status 401/,
    ],
    [
      { ...slack, GODWIT_ALERTS_SYSLOG: `udp://127.0.0.1:${udp.address().port}` },
      7,
      /alerts.syslog +unconfirmed/,
    ],
    [{ GODWIT_ALERTS_SYSLOG: '/nonexistent/log' }, 1, /failed +the socket \/nonexistent\/log does not exist/],
    [{ GODWIT_ALERTS_COMMAND: 'godwit-no-such' }, 1, /the program godwit-no-such is in no folder of PATH/],
    [{ GODWIT_ALERTS_COMMAND: '/etc/passwd' }, 1, /the program \/etc\/passwd is not executable/],
    [{ GODWIT_ALERTS_GOTIFY: 'https://example.org/hunter2' }, 2, /must be a URL with a token/],
  ]
  for (const [variables, exit, words] of rows) {
    const [code, said] = await run('alert test', variables)
    t.is(code, exit, said)
    t.regex(said, words)
    t.notRegex(said, /hunter2/)
  }
  const silent = await webServer(t, () => {})
  const [late, partly] = await run('alert test --timeout 1s', {
    ...slack,
    GODWIT_ALERTS_NTFY: `http://127.0.0.1:${silent}/topic`,
  })
  t.is(late, 7)
  t.regex(partly, /arrived.*\nalerts.ntfy +unconfirmed +no answer within the --timeout/)

  const folder = await folderOf(t)
  const own = { GODWIT_DATA_DIR: `${folder}/data`, GODWIT_MARK_DIR: `${folder}/marks` }
  t.like(await run('init --site hill --name mast', own), [0])
  t.like(await run('alert test', { ...own, ...slack }), [0])
  t.regex(good.posted.at(-1)?.body ?? '', /test alert from hill\/mast:/)

  const secrets = ['WEBHOOK', 'SLACK', 'DISCORD', 'NTFY', 'GOTIFY'].map((name) => [
    `GODWIT_ALERTS_${name}`,
    'https://example.org/a?token=hunter2',
  ])
  const [exit, shown] = await run('config show', {
    ...Object.fromEntries(secrets),
    GODWIT_ALERTS_MAIL_SERVER: 'smtp://me:hunter2@example.org',
  })
  t.is(exit, 0)
  t.notRegex(shown, /hunter2/)
})

test('a monitor is called with GET, and a refusal names no part of its URL', async (t) => {
  const asked: string[] = []
  const port = await webServer(t, ({ method, url }, response) => {
    asked.push(`${method} ${url}`)
    response.writeHead(url?.includes('known') ? 200 : 404).end()
  })
  await callUrl(`http://127.0.0.1:${port}/api/push/known?status=up`)
  const { message } = await t.throwsAsync(callUrl(`http://127.0.0.1:${port}/secret`))
  t.deepEqual(asked, ['GET /api/push/known?status=up', 'GET /secret'])
  t.regex(message, /status 404/)
  t.notRegex(message, /secret|127/)
})
