/**
 * Normalizes an error for grouping, by replacing ids, numbers and addresses with `*`.
 */
import type { WorkEntry } from '../types.ts'

export const patternLengthMax = 600

const word = /[\p{L}\p{N}_-]+/gu
const email = /[\w.+-]{1,64}@[\w-]+(?:\.[\w-]+)+/g
const queryString = /\?[\w%.-]+=[^\s"');]*/g
/** Names of errors keep their digits. */
const errorName = /(?:Error|Exception)$|^ERR_/
/** An id without digits: `deadbeef`, `cus_NffrFeUfNV`. */
const randomId = /^[a-f]{8,}$|^[a-z]+_(?=.*[a-z])(?:[a-z]*[A-Z]){4}/
/** 404 and 503 are different errors. */
const beforeStatus = /\b(?:status|code|http|answered|responded|returned)(?: with)?[ :=(]{1,3}$/i
/** SMTP replies and many HTTP clients put the status first, also in a cause. */
const messageStart = /(?:^|^\w+: |(?:Error|Exception|caused by): )[[(]?$/
/** As in `550 5.1.1` and `550-5.1.1`, wherever a mail client quotes the reply. */
const smtpReply = /^([45])\d\d[ -]\1\.\d+\.\d/
/** A decimal, a time, an address or a list. */
const wildcardRun = /\*(?:[.,:/+ ]{1,2}\*)+/g

function isStatus(text: string, at: number): boolean {
  const rest = text.slice(at, at + 16)
  if (smtpReply.test(rest)) return true
  if (!/^[45]\d\d(?![\p{L}\p{N}_-]|[.,]\d)/u.test(rest)) return false
  const before = text.slice(0, at)
  return beforeStatus.test(before.slice(-20)) || messageStart.test(before)
}

export function errorPattern({ error, id, group, tags }: WorkEntry): string | undefined {
  if (error === undefined) return undefined
  // These can be ordinary words, which no pattern would recognize as identifiers.
  const identifiers = [id, group ?? '', ...Object.values(tags ?? {})].filter(
    ({ length }) => length > 2,
  )
  const text = error.slice(0, 2_000).replace(email, '*').replace(queryString, '?*')
  const pattern = text.replace(word, (token, at: number) => {
    if (errorName.test(token)) return token
    if (isStatus(text, at)) return token
    return /\d/.test(token) || randomId.test(token) || identifiers.includes(token) ? '*' : token
  })
  const line = pattern.replace(/[\s\0]+/g, ' ').replace(wildcardRun, '*')
  return line.slice(0, patternLengthMax).toWellFormed().trim() || '*'
}
