/**
 * Whether a value that exceeded a limit of size came from the request. By then it has been encoded, and often wrapped, so
 * the sizes are compared: a part of the request must make up at least half of it.
 */
import { type HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { isTooDeep } from '../../core/values/nesting.ts'

/** The limits of keys, ids and headers end here. Most bodies are larger, which proves nothing about such a text. */
const shortTextMax = 2_048

export const isSizeError = (error: unknown): boolean =>
  isHoldfastError(error) && excessOf(error) !== undefined

export function isOversizedInput(error: HoldfastError, body: unknown, url = ''): boolean {
  const excess = excessOf(error)
  if (excess === undefined || isTooDeep(body)) return false
  const { size, limit, measure } = excess
  const isMostOfValue = (text: string): boolean => measure(text) >= size / 2
  if (limit > shortTextMax) return isMostOfValue(textOf(body))
  const texts = [...stringsOf(body), ...url.split(/[/?&=]/).map(decode)]
  return texts.some((text) => isMostOfValue(text) && measure(text) <= size)
}

interface Excess {
  readonly size: number
  readonly limit: number
  measure(text: string): number
}

function excessOf({ code, details }: HoldfastError): Excess | undefined {
  if (code !== 'invalid-argument') return undefined
  const { length, lengthMax, bytes, bytesMax } = details
  if (Number(length) > Number(lengthMax))
    return { size: Number(length), limit: Number(lengthMax), measure: (text) => text.length }
  if (Number(bytes) > Number(bytesMax))
    return { size: Number(bytes), limit: Number(bytesMax), measure: Buffer.byteLength }
  return undefined
}

function textOf(body: unknown): string {
  if (body instanceof Uint8Array) return Buffer.from(body).toString('latin1')
  try {
    return JSON.stringify(body) ?? ''
  } catch {
    return '' // a middleware has put a cycle or a bigint there
  }
}

function stringsOf(body: unknown): string[] {
  // A set visits what is added during the loop, and each part once.
  const parts = new Set([body])
  for (const part of parts) {
    if (typeof part !== 'object' || part === null || ArrayBuffer.isView(part)) continue
    for (const member of Object.values(part)) parts.add(member)
  }
  return [...parts].filter((part) => typeof part === 'string')
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}
