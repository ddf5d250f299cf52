/** Local time in a time zone. */
import { DAYS, type WallTime } from '../../../protocols/rate/schedule.ts'

/**
 * Returns a function that converts a timestamp to local time. `zone` is an IANA name, or empty for this host's zone.
 * Loading a named zone takes 10 ms and 10 MiB, so it is delayed until the first use.
 */
export function wallTimeIn(zone: string): (ms: number) => WallTime {
  if (zone === '') return localTime
  let format: Intl.DateTimeFormat | undefined
  return (ms) => {
    format ??= formatIn(zone)
    const parts = new Map(format.formatToParts(ms).map(({ type, value }) => [type, value]))
    const day = DAYS.findIndex((name) => name === parts.get('weekday')?.toLowerCase())
    return { day, minute: Number(parts.get('hour')) * 60 + Number(parts.get('minute')) }
  }
}

function localTime(ms: number): WallTime {
  const date = new Date(ms)
  return { day: date.getDay(), minute: date.getHours() * 60 + date.getMinutes() }
}

export function isTimeZone(zone: string): boolean {
  if (zone === '') return true
  try {
    formatIn(zone)
    return true
  } catch {
    return false
  }
}

export const zoneNamed = (zone: string): string => formatIn(zone).resolvedOptions().timeZone

/**
 * Abbreviations that JavaScript resolves to a zone on another continent than most people mean, each with the zones to
 * suggest.
 */
const MISREAD: Readonly<Record<string, string>> = {
  ACT: 'America/Rio_Branco or Australia/Darwin',
  ART: 'America/Argentina/Buenos_Aires',
  BST: 'Europe/London',
  ECT: 'America/Guayaquil or Europe/Paris',
  NST: 'America/St_Johns',
  SST: 'Asia/Singapore or Pacific/Pago_Pago',
}

export function whyMisreadZone(zone: string): string | undefined {
  const meant = Object.entries(MISREAD).find(([name]) => name === zone.toUpperCase())?.[1]
  return meant && `${zone} would mean ${zoneNamed(zone)}: name the zone by its city, such as ${meant}`
}

/** @throws RangeError if the zone does not exist. */
const formatIn = (zone: string): Intl.DateTimeFormat =>
  new Intl.DateTimeFormat('en-US', {
    ...(zone !== '' && { timeZone: zone }),
    weekday: 'short',
    hour: 'numeric',
    minute: 'numeric',
    hourCycle: 'h23',
  })
