/**
 * Validation of Kademlia's messages, before they change any state.
 */
import { CorruptDataError } from '../../errors/errors.ts'
import type { KademliaMessage } from './types.ts'

const isName = (value: unknown): boolean => typeof value === 'string' && value.length <= 512
const isVersion = (value: unknown): boolean =>
  Array.isArray(value) && value.length === 2 && value.every(Number.isFinite)

function isBody(body: KademliaMessage['body']): boolean {
  switch (body?.type) {
    case 'ping':
    case 'leave':
      return true
    case 'find-node':
      return Number.isInteger(body.target)
    case 'find-value':
    case 'find-version':
      return isName(body.key)
    case 'store': {
      const { key, copy } = body
      if (!isName(key) || typeof copy?.value !== 'string') return false
      return isVersion(copy.version) && Number.isFinite(copy.retainMs)
    }
    case 'reply': {
      const { contacts = [], version, value = '' } = body
      if (!Array.isArray(contacts) || contacts.length > 64 || !contacts.every(isName)) return false
      return typeof value === 'string' && (version === undefined || isVersion(version))
    }
    default:
      return false
  }
}

/** @throws {CorruptDataError} */
export function requireMessage(message: KademliaMessage): void {
  if (Number.isFinite(message?.id) && Number.isFinite(message.incarnation) && isBody(message.body))
    return
  throw new CorruptDataError('a message of the hash table is malformed')
}
