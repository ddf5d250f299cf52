/** A collector of traces on loopback. It reads OTLP's protobuf by the numbers of its fields, without OpenTelemetry's code. */
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import type { AddressInfo, Server } from 'node:net'
import { buffer } from 'node:stream/consumers'
import type { Span } from '../../node/observation/traces/spans.ts'

export const urlOf = (server: Server): string => `http://127.0.0.1:${(server.address() as AddressInfo).port}`

export async function openCollector() {
  const spans: Omit<Span, 'attributes'>[] = []
  const headers: IncomingHttpHeaders[] = []
  const server = createServer((request, response) => {
    void buffer(request).then((body) => {
      if (request.url !== '/v1/traces') return response.writeHead(404).end()
      headers.push(request.headers)
      spans.push(...fieldsAt(body, 1, 2, 2).map(spanOf))
      return response.end()
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return { url: urlOf(server), spans, headers, close: () => void server.close() }
}

function spanOf(bytes: Buffer): Omit<Span, 'attributes'> {
  const field = (...path: number[]): Buffer => Buffer.concat(fieldsAt(bytes, ...path))
  const msAt = (number: number): number => Number(field(number).readBigUInt64LE() / 1_000_000n)
  const [traceId = '', spanId = '', parentId] = [1, 2, 4].map((number) => field(number).toString('hex'))
  return {
    traceId,
    spanId,
    parentId,
    name: String(field(5)),
    startMs: msAt(7),
    endMs: msAt(8),
    error: String(field(15, 2)),
  }
}

function fieldsAt(bytes: Buffer, ...[number, ...deeper]: number[]): Buffer[] {
  if (number === undefined) return [bytes]
  const found: Buffer[] = []
  let at = 0
  const varint = (): number => {
    const byte = bytes.readUInt8(at++)
    return byte < 128 ? byte : byte - 128 + 128 * varint()
  }
  while (at < bytes.length) {
    const tag = varint()
    const length = tag % 8 === 1 ? 8 : tag % 8 === 5 ? 4 : varint()
    if (tag % 8 === 0) continue
    if (tag >> 3 === number) found.push(...fieldsAt(bytes.subarray(at, at + length), ...deeper))
    at += length
  }
  return found
}
