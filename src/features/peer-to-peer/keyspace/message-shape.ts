/**
 * Validation of keyspace messages, so that a malformed one changes nothing. It does not find a peer that lies.
 */
import type {
  Delta,
  Header,
  KeyspaceMessage,
  Request,
  Version,
} from '../../../core/protocols/keyspace/types.ts'
import { includes, isVector } from '../../../core/protocols/keyspace/vector.ts'

const isText = (value: unknown): boolean => typeof value === 'string'
const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0

/** @throws {TypeError} a part of the message is missing. */
export function isMessage(message: KeyspaceMessage, size: number): boolean {
  switch (message.type) {
    case 'sync':
      return (
        [message.incarnation, message.token].every(isText) &&
        [message.round, message.page].every(isCount) &&
        isHeader(message.header, size) &&
        (message.push === undefined || isDelta(message.push.delta, size))
      )
    case 'synced':
      return [message.page, message.pages].every(isCount) && isDelta(message.delta, size)
    case 'ask':
      return (
        isText(message.call) &&
        isVector(message.needs, size) &&
        message.silent.every(isCount) &&
        Object.values(message.quorum ?? {}).every(isCount) &&
        isRequest(message.request, size)
      )
    case 'answer':
      return isVector(message.answer.position, size) && message.answer.values.every(isText)
    case 'redirect':
      return isCount(message.leader) && message.leader < size
    default:
      return (message.type === 'offer' || message.type === 'commit') && isText(message.offer)
  }
}

function isRequest({ key, value, retainMs, replaces, changedSince }: Request, size: number) {
  return (
    isText(key) &&
    isText(value ?? '') &&
    Number.isFinite(retainMs ?? 0) &&
    [replaces, changedSince].every((vector) => vector === undefined || isVector(vector, size))
  )
}

function isHeader({ vector, collected, term }: Header, size: number): boolean {
  return isVector(vector, size) && isVector(collected, size) && isCount(term)
}

function isDelta({ base, header, entries }: Delta, size: number): boolean {
  const isVersion = (version: Version): boolean =>
    isCount(version.term) &&
    isCount(version.time - 1) &&
    includes(header.vector, version) &&
    (version.value === null || isText(version.value))
  return (
    (base === null || isVector(base, size)) &&
    isHeader(header, size) &&
    entries.every(([key, versions]) => isText(key) && versions.every(isVersion))
  )
}
