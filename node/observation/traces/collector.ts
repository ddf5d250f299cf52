/**
 * Sends spans to a collector, as OTLP over HTTP. OpenTelemetry's SDK batches and encodes them; the request goes through
 * the host's proxy like all web requests. No job waits for the request, and a batch that the collector does not accept
 * is dropped.
 */
import { ROOT_CONTEXT, SpanStatusCode, trace, TraceFlags } from '@opentelemetry/api'
import { ExportResultCode } from '@opentelemetry/core'
import { ProtobufTraceSerializer } from '@opentelemetry/otlp-transformer'
import { resourceFromAttributes } from '@opentelemetry/resources'
import { BatchSpanProcessor, type SpanExporter, TracerProvider } from '@opentelemetry/sdk-trace'
import { webSettings } from '../../../protocols/web/host-settings.ts'
import { describeError, request } from '../../../protocols/web/request.ts'
import type { Identity } from '../../../storage/records.ts'
import { VERSION } from '../../base/version.ts'
import type { Config } from '../../base/config/config.ts'
import { type Span, Spans } from './spans.ts'

/** The timeout of a request, the same as in OpenTelemetry's exporters. */
const ANSWER_MS = 10_000
/** The time that a stopping peer allows for sending its last batch of trace spans. */
const CLOSE_MS = 1_000
/** The most spans that may queue while a batch is sent. A drain of 100 VMs makes about this many. */
const WAITING_MAX = 1_024

export function openTraces(
  config: Config['traces'],
  { mesh, peer, peerName, siteName }: Pick<Identity, 'mesh' | 'peer' | 'peerName' | 'siteName'>,
  note: (text: string) => void,
): { readonly spans: Spans; readonly close: () => Promise<void> } {
  const closing = new AbortController()
  const exporter = exporterTo(config, closing.signal, note)
  // The SDK takes ids only from its generator, so the next span's ids are passed through this variable.
  let next = { traceId: '', spanId: '' }
  const provider = new TracerProvider({
    resource: resourceFromAttributes({
      'service.name': 'godwit',
      'service.version': VERSION,
      'service.instance.id': peer,
      ...prefixed({ mesh, site: siteName, peer: peerName }),
    }),
    idGenerator: { generateTraceId: () => next.traceId, generateSpanId: () => next.spanId },
    spanProcessors: [new BatchSpanProcessor({ exporter, maxQueueSize: WAITING_MAX })],
  })
  const send = ({ attributes, endMs, error, name, parentId, spanId, startMs, traceId }: Span): void => {
    next = { traceId, spanId }
    const parent =
      parentId === undefined
        ? ROOT_CONTEXT
        : trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId: parentId, traceFlags: TraceFlags.SAMPLED })
    const span = provider
      .getTracer('godwit')
      .startSpan(name, { startTime: new Date(startMs), attributes: prefixed(attributes) }, parent)
    if (error !== undefined) span.setStatus({ code: SpanStatusCode.ERROR, message: error })
    span.end(new Date(endMs))
  }
  const close = async (): Promise<void> => {
    const timer = setTimeout(() => closing.abort(), CLOSE_MS)
    await provider.shutdown().catch(() => {})
    clearTimeout(timer)
    closing.abort()
  }
  return { spans: new Spans(peer, send), close }
}

const prefixed = (attributes: Span['attributes']): Span['attributes'] =>
  Object.fromEntries(Object.entries(attributes).map(([key, value]) => [`godwit.${key}`, value]))

function exporterTo(
  config: Config['traces'],
  closing: AbortSignal,
  note: (text: string) => void,
): SpanExporter {
  const url = new URL(config.endpoint)
  url.pathname = url.pathname.replace(/(\/v1\/traces)?\/?$/, '/v1/traces')
  const headers: Record<string, string> = { 'content-type': 'application/x-protobuf', 'user-agent': 'godwit' }
  // Decode the values, because vendors' guides give headers for OTEL_EXPORTER_OTLP_HEADERS, which is percent-encoded.
  for (const [name = '', value = ''] of config.headers.map((header) => header.split(/=(.*)/)))
    headers[name] = value.replaceAll(/%[2-7][\da-f]/gi, decodeURIComponent)
  let isFailing = false
  let sending = Promise.resolve()
  return {
    export(spans, done) {
      const body = ProtobufTraceSerializer.serializeRequest(spans) ?? ''
      const signal = AbortSignal.any([closing, AbortSignal.timeout(ANSWER_MS)])
      sending = request(url, { settings: webSettings(), headers, body, signal })
        .then((answer) => {
          const { statusCode = 0 } = answer.destroy()
          return statusCode >= 200 && statusCode < 300 ? undefined : `it answered with status ${statusCode}`
        }, describeError)
        .then((why) => {
          if (why !== undefined && !isFailing && !closing.aborted)
            note(`traces are dropped until their collector takes them: ${why}`)
          isFailing = why !== undefined
          done({ code: isFailing ? ExportResultCode.FAILED : ExportResultCode.SUCCESS })
        })
    },
    shutdown: () => sending,
  }
}
