/**
 * Formats a value briefly for traces and timelines. This must never fail a run, and must give the same text on every machine.
 */

const lengthMax = 160

export function shortText(value: unknown): string {
  const text = typeof value === 'string' ? value : (tryStringify(value) ?? String(value))
  return text.length > lengthMax ? `${text.slice(0, lengthMax - 1)}…` : text
}

function tryStringify(value: unknown): string | undefined {
  try {
    return JSON.stringify(value, bigintReplacer)
  } catch {
    return Object.prototype.toString.call(value)
  }
}

const bigintReplacer = (_key: string, value: unknown): unknown =>
  typeof value === 'bigint' ? `${value}n` : value
