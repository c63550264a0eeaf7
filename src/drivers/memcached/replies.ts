/**
 * Replies to the meta commands of memcached: how they are read from a stream, and what their errors mean.
 */
import {
  type HoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
} from '../../core/errors/errors.ts'

export interface ParsedReply {
  /** `HD`: done. `VA`: a value. `EN`, `NF`: no such item. `NS`: not stored. `EX`: it has changed. */
  readonly code: string
  /** Such as `c17`, the id for compare-and-set, and `t30`, the seconds that are left. For an error, its words. */
  readonly flags: readonly string[]
  readonly value: string
}

export const lineBytesMax = 4_096
/** Several times the largest item that the driver stores. */
export const itemBytesMax = 4_194_304
const codes = /^(VA|HD|EN|NF|NS|EX|MN|STORED|(SERVER_|CLIENT_)?ERROR)$/

/** @returns A function that takes the next bytes. It ignores input after an error. */
export function replyParser(
  onReply: (reply: ParsedReply) => void,
  onError: (reason: string) => void,
): (bytes: Uint8Array) => void {
  let received = ''
  /** The line of a value whose bytes have not all arrived. */
  let announced: { readonly flags: readonly string[]; readonly size: number } | undefined

  /** @returns `false` if it needs more bytes, or what is wrong. */
  function readLine(): boolean | string {
    const end = received.indexOf('\r\n')
    if ((end < 0 ? received.length - 1 : end) > lineBytesMax) return 'a line that is too long'
    if (end < 0) return false
    const [code = '', ...flags] = received.slice(0, end).split(' ')
    received = received.slice(end + 2)
    if (!codes.test(code)) return 'a line that is not a reply of memcached 1.6.13 or newer'
    if (code !== 'VA') {
      onReply({ code, flags, value: '' })
      return true
    }
    const size = flags.shift() ?? ''
    if (!/^\d+$/.test(size) || Number(size) > itemBytesMax) {
      return `a value whose size is not 0 to ${itemBytesMax} bytes`
    }
    announced = { flags, size: Number(size) }
    return true
  }

  function readValue({ flags, size }: NonNullable<typeof announced>): boolean | string {
    if (received.length < size + 2) return false
    if (!received.startsWith('\r\n', size)) return 'a value of another size than it announced'
    const value = received.slice(0, size)
    received = received.slice(size + 2)
    announced = undefined
    onReply({ code: 'VA', flags, value })
    return true
  }

  let isBroken = false
  return (bytes) => {
    if (isBroken) return
    received += Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
    let step: boolean | string = true
    while (step === true) step = announced ? readValue(announced) : readLine()
    isBroken = step !== false
    if (step !== false) onError(`the server sent ${step}`)
  }
}

/** What follows the letter: `17` of `c17`. */
export function flagOf({ flags }: ParsedReply, letter: string): string {
  return flags.find((flag) => flag.startsWith(letter))?.slice(1) ?? ''
}

export const formatReply = ({ code, flags }: ParsedReply): string =>
  [code, ...flags].join(' ').slice(0, 200)

/** Neither a read nor a step of the counter of changes alters what a caller has stored. */
export const changesItem = (command: string): boolean => /^m[sd] /.test(command)

/** @returns the failure of commands that were sent together, if the server has failed one of them. */
export function findFailure(
  address: string,
  commands: readonly string[],
  replies: readonly ParsedReply[],
): HoldfastError | undefined {
  const at = replies.findIndex(({ code }) => code === 'SERVER_ERROR')
  if (at < 0) return undefined
  const reason = formatReply(replies[at] as ParsedReply)
  const message = `memcached at ${address} refused: ${reason}`
  const advice = /too large/.test(reason)
    ? 'raise its item size limit (-I)'
    : /out of memory/i.test(reason) && 'raise its memory (-m), or let it evict (no -M)'
  // Any other error may come from a proxy that has passed the command on.
  if (advice === false) return new OutcomeUnknownError(message)
  const Failure = commands.slice(0, at).some(changesItem) ? OutcomeUnknownError : LimitExceededError
  return new Failure(`${message}; ${advice}`)
}
