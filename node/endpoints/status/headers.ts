/**
 * Defines the headers of every response of the status endpoint. Without `x-accel-buffering`, nginx would hold back
 * streams of events.
 */
export const HEADERS = {
  'x-accel-buffering': 'no',
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
}
