/** Inspects parsed JSON or YAML. This file imports nothing, because every command loads it. */

export const isMap = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
