/** The objects of a repository in an S3 bucket. The client signs with the credentials that it is given, and looks for no others. */
import { setTimeout as sleep } from 'node:timers/promises'
import { S3mini } from 's3mini'
import { GodwitError } from '../../protocols/errors.ts'
import { webSettings } from '../../protocols/web/host-settings.ts'
import { describeError, request } from '../../protocols/web/request.ts'
import type { Login } from './backups.ts'
import { OBJECT_BYTES_MAX, type Objects, unusable } from './objects.ts'

/** Before the second attempt and each later one. S3 answers 500 and 503 now and then. */
const RETRY_MS = [250, 1_000, 4_000]
/** Without a byte of the answer. */
const SILENT_MS = 60_000
/** For the deadline of an upload: 128 kbit/s. */
const BYTES_PER_MS_MIN = 16

const CREDENTIALS = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and type the command again'

export function bucketObjects(place: string, login: Login = {}, signal?: AbortSignal): Objects {
  const { accessKeyId, region = 'us-east-1', secretAccessKey } = login
  if (!accessKeyId || !secretAccessKey)
    throw unusable(place, 'this peer has no credentials for it', CREDENTIALS)
  const [bucket, ...folders] = place.slice('s3://'.length).split('/')
  const prefix = folders.map((folder) => `${folder}/`).join('')
  const server = login.endpoint?.replace(/\/+$/, '') ?? `https://s3.${region}.amazonaws.com`
  const fetch = ((url: string, init: Sent) => sendAgain(place, url, init, signal)) as typeof globalThis.fetch
  const client = new S3mini({ accessKeyId, secretAccessKey, region, endpoint: `${server}/${bucket}`, fetch })
  const noBucket = (): Error => unusable(place, `${server} has no bucket ${bucket}`, 'create the bucket')

  /** Undefined for a status in `expected`. The body of a refusal repeats the request, so only its code is passed on. */
  async function ask<T>(call: Promise<T>, ...expected: number[]): Promise<T | undefined> {
    try {
      return await call
    } catch (error) {
      if (error instanceof GodwitError || signal?.aborted) throw error
      const { serviceCode, status } = error as { serviceCode?: string; status?: number }
      if (serviceCode === 'NoSuchBucket') throw noBucket()
      // A proxy that has lost its server answers 404 too.
      const isForeign = status === 404 && serviceCode !== 'NoSuchKey'
      if (status !== undefined && expected.includes(status) && !isForeign) return undefined
      const code = /^\w{1,64}$/.exec(serviceCode ?? '')?.[0] ?? ''
      const why = status === undefined ? 'does not answer as S3 does' : `answers ${status} ${code}`.trim()
      throw unusable(place, `${server} ${why}`, ADVICE[code] ?? ADVICE[status ?? ''])
    }
  }

  return {
    place,
    put: async (name, content) => void (await ask(client.putObject(prefix + name, content))),
    async create(name, content) {
      const ifNew = { 'if-none-match': '*' } as never
      const made = await ask(
        client.putObject(prefix + name, content, undefined, undefined, ifNew),
        409,
        412,
        501,
      )
      // Some servers know no conditions.
      if (made === undefined && (await this.get(name)) === undefined) await this.put(name, content)
    },
    async get(name, range) {
      const end = range && range.start + range.length
      const answer = await ask(
        client.getObjectRaw(prefix + name, range === undefined, range?.start, end),
        404,
        416,
      )
      const content = answer && Buffer.from(await answer.arrayBuffer())
      // A server may ignore the range, or answer it with 200.
      return answer?.headers.has('content-range') ? content : content?.subarray(range?.start, end)
    },
    async list(folder) {
      const listed = await ask(client.listObjects('/', prefix + folder))
      if (!listed) throw noBucket()
      return listed.map(({ Key, LastModified, Size }) => ({
        name: Key.slice(prefix.length),
        bytes: Size,
        changedMs: LastModified.getTime(),
      }))
    },
    remove: async (name) => void (await ask(client.deleteObject(prefix + name), 404)),
  }
}

/** By the code of a refusal, or its status. */
const ADVICE: Readonly<Record<number | string, string>> = {
  RequestTimeTooSkewed: 'correct the clock of this host',
  AuthorizationHeaderMalformed: "set AWS_REGION to the bucket's region, and type the command again",
  301: "set AWS_REGION to the bucket's region, and type the command again",
  403: `check that the credentials may list, read, write and delete there; to change them, ${CREDENTIALS}`,
}

type Sent = {
  readonly method: string
  readonly headers: Record<string, string>
  readonly body?: Uint8Array | string
}

/** Every request of a repository may be repeated. */
async function sendAgain(
  place: string,
  url: string,
  sent: Sent,
  signal: AbortSignal | undefined,
): Promise<Response> {
  for (let attempt = 0; ; attempt++) {
    const pauseMs = RETRY_MS[attempt]
    try {
      const answer = await send(new URL(url), sent, signal)
      const isPassing = answer.status === 429 || (answer.status >= 500 && answer.status !== 501)
      if (!isPassing || pauseMs === undefined) return answer
    } catch (error) {
      signal?.throwIfAborted()
      if (pauseMs === undefined) throw unusable(place, `${new URL(url).origin}: ${describeError(error)}`)
    }
    await sleep(pauseMs, undefined, signal && { signal })
  }
}

async function send(
  url: URL,
  { body = '', headers, method }: Sent,
  outer: AbortSignal | undefined,
): Promise<Response> {
  const silence = new AbortController()
  const silent = new Error('no answer in time')
  const timer = setTimeout(() => silence.abort(silent), SILENT_MS + body.length / BYTES_PER_MS_MIN)
  const signal = AbortSignal.any([silence.signal, ...(outer ? [outer] : [])])
  try {
    const answer = await request(url, { settings: webSettings(), method, headers, body, signal })
    const parts: Buffer[] = []
    let bytes = 0
    for await (const part of answer as AsyncIterable<Buffer>) {
      if ((bytes += part.length) > OBJECT_BYTES_MAX) throw new Error('the answer is too long')
      parts.push(part)
      timer.refresh()
    }
    const range = answer.headers['content-range']
    // The client reads the code of a refusal only under exactly this type.
    const passed = { 'content-type': 'application/xml', ...(range && { 'content-range': range }) }
    const head = { status: answer.statusCode ?? 500, headers: passed }
    const content = Buffer.concat(parts)
    if (url.searchParams.has('list-type') && head.status === 200 && !isWholePage(content.toString()))
      throw new Error('its list of objects is incomplete')
    return new Response(bytes === 0 ? null : content, head)
  } catch (error) {
    throw silence.signal.aborted ? silent : error
  } finally {
    clearTimeout(timer)
  }
}

/** A page of a list has its end, and says that it is the last or names the next. The client takes any other text for the last page. */
const isWholePage = (xml: string): boolean =>
  xml.trimEnd().endsWith('</ListBucketResult>') &&
  (xml.includes('<IsTruncated>false<') ||
    (xml.includes('<IsTruncated>true<') && /<NextContinuationToken>[^<]/.test(xml)))
