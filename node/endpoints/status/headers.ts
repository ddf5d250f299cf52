/** Headers of every answer of the status endpoint. `x-accel-buffering`: nginx would hold back streams of events. */
export const HEADERS = {
  'x-accel-buffering': 'no',
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
}
