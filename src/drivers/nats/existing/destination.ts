/**
 * An existing stream, as queues and topics share it: checking it, sending to it, and finding its durable consumers.
 * Sending needs no permission but that for the subject.
 */
import type { ConsumerConfig, ConsumerInfo, PubAck, StreamInfo } from '@nats-io/jetstream'
import {
  ConfigurationError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { nullBody } from '../../../core/ports/data/byte-text.ts'
import type { LogEntry } from '../../../core/ports/log-store.ts'
import { escapeName } from '../../shared/names.ts'
import { type Durable, ensureDurable, findDurable } from '../durables.ts'
import { encodePlain } from '../envelope.ts'
import { ifPermitted, isNoResponders } from '../errors.ts'
import { fitsHeader, isServerHeader, subjectHeader } from '../headers.ts'
import { isSubject, type NatsExisting } from '../options.ts'
import type { NatsStreams, Stream } from '../streams.ts'
import { covers, hasWildcard, overlaps } from './subjects.ts'

export interface Destination {
  readonly stream: Stream
  /** @throws {ConfigurationError} the stream is missing, or does not have the subject. */
  info(): Promise<StreamInfo>
  /** @throws {InvalidArgumentError} the message has no body or no subject, or a header that cannot be sent. */
  check(message: LogEntry): void
  /** For a message that has passed `check`. */
  send(message: LogEntry): Promise<PubAck>
  /** The durable consumer of the queue, or of a group of the topic. */
  durable(group?: string): Durable & { readonly isOurs: boolean }
  /**
   * Finds the configured consumer, or creates Holdfast's with `config`.
   * @throws {ConfigurationError} The consumer cannot be used.
   */
  open(
    group: string | undefined,
    ttlMs: number,
    config?: Partial<ConsumerConfig>,
  ): Promise<ConsumerInfo>
}

export type Destinations = ReadonlyMap<string, Destination>

/** @returns why the consumer cannot serve. */
function findIncompatibility({ config }: ConsumerInfo, isGroup: boolean): string | undefined {
  if (config.deliver_subject) return 'is a push consumer; expected a pull consumer'
  if (config.ack_policy !== 'explicit' && !(isGroup && config.ack_policy === 'all')) {
    return `has the ack_policy ${config.ack_policy}; expected explicit`
  }
  if (!isGroup && config.headers_only) return 'delivers only headers; expected bodies too'
  return undefined
}

export function destination(
  streams: NatsStreams,
  namespace: string,
  name: string,
  options: NatsExisting,
  driverDomain: string | undefined,
): Destination {
  const { subject = '>', domain = driverDomain } = options
  const stream: Stream = { name: options.stream, subject, domain }
  const groups = new Map(Object.entries(options.groups ?? {}))
  const isWildcard = hasWildcard(subject)
  const label = `stream ${stream.name} of NATS, which the option existing names for "${name}",`
  /** Whether the stream had `no_ack` at the last call of `info`. */
  let isUnconfirmed = false

  async function info(): Promise<StreamInfo> {
    const current = await streams.find(stream)
    if (current === undefined) throw new ConfigurationError(`${label} does not exist`)
    const { subjects = [], sources, mirror, subject_transform } = current.config
    isUnconfirmed = current.config.no_ack === true
    const hasOthers = Boolean(sources?.length || mirror || subject_transform)
    if (hasOthers || subjects.some((candidate) => overlaps(candidate, subject))) return current
    throw new ConfigurationError(
      `${label} has the subjects ${subjects.join(', ')}; expected ${subject}`,
    )
  }

  /** The stream would store each message, and each send would time out. */
  async function requireConfirms(): Promise<void> {
    await info()
    if (isUnconfirmed)
      throw new ConfigurationError(
        `${label} has no_ack, so it confirms no message; expected a stream without it`,
      )
  }

  /** Not checked before a send, because the server can map a subject to another. */
  async function noRespondersError(to: string, cause: unknown): Promise<unknown> {
    const current = await ifPermitted(info())
    if (current === undefined) {
      return new UnavailableError(
        `nothing in NATS answers on ${to}; check that stream ${stream.name} exists, has this subject and has a leader`,
        { cause },
      )
    }
    const { subjects = [] } = current.config
    if (subjects.some((candidate) => covers(candidate, to))) return cause
    return new ConfigurationError(
      `${label} has the subjects ${subjects.join(', ') || '(none)'}; expected ${to}`,
      { cause },
    )
  }

  function durable(group?: string): ReturnType<Destination['durable']> {
    if (group !== undefined && options.consumer !== undefined && options.groups === undefined) {
      throw new ConfigurationError(
        `the option existing has a consumer for the topic "${name}", whose groups cannot share one; expected groups: { ${JSON.stringify(group)}: "${options.consumer}" }`,
      )
    }
    const named = group === undefined ? options.consumer : groups.get(group)
    const tokens = ['holdfast', namespace, name, ...(group === undefined ? [] : [group])]
    return { stream, name: named ?? tokens.map(escapeName).join('__'), isOurs: named === undefined }
  }

  /** @returns A description of the mismatch if the consumer's filter differs from `subject`. */
  async function filterMismatch({ config }: ConsumerInfo): Promise<string | undefined> {
    const filters = config.filter_subjects ?? [config.filter_subject || '>']
    if (filters.length === 1 && filters[0] === subject) return undefined
    const { subjects = [] } = (await ifPermitted(info()))?.config ?? {}
    const isInBoth = (candidate: string) =>
      covers(subject, candidate) && filters.some((filter) => covers(filter, candidate))
    if (subjects.length > 0 && subjects.every(isInBoth)) return undefined
    return `reads ${filters.join(' and ')}; expected the subject of the option, ${subject}`
  }

  return {
    stream,
    info,
    durable,
    check({ body, headers = {} }) {
      if (body === nullBody)
        throw new InvalidArgumentError(
          'the payload is null, which NATS cannot carry; expected a value that the codec serializes',
        )
      for (const [header, value] of Object.entries(headers)) {
        if (header === subjectHeader || (fitsHeader(header, value) && !isServerHeader(header)))
          continue
        throw new InvalidArgumentError(
          `header ${shownValue(header)} cannot be sent to stream ${stream.name}; expected an ASCII name without spaces, colons or the prefix Nats-, and one line without white space around it`,
        )
      }
      const to = headers[subjectHeader]
      if (!isWildcard || (isSubject(to) && !hasWildcard(to) && covers(subject, to))) return
      throw new InvalidArgumentError(
        `header ${subjectHeader} of a message for "${name}" is ${shownValue(to)}; expected a subject that matches ${subject}`,
      )
    },
    async send(entry) {
      if (isUnconfirmed) await requireConfirms()
      const { [subjectHeader]: named = subject, ...headers } = entry.headers ?? {}
      const to = isWildcard ? named : subject
      const wire = encodePlain({ message: { ...entry, headers }, publishedAtMs: 0, attempts: 0 })
      const ack = await streams.publish({ ...stream, subject: to }, wire).catch(async (error) => {
        throw isNoResponders(error) ? await noRespondersError(to, error) : error
      })
      if (ack.stream === stream.name) return ack
      throw new OutcomeUnknownError(
        `the message on ${to} was confirmed by ${shownValue(ack.stream)}; expected stream ${stream.name}`,
      )
    },
    async open(group, ttlMs, config) {
      const consumer = durable(group)
      if (consumer.isOurs) await ifPermitted(info())
      const filter = subject === '>' ? {} : { filter_subject: subject }
      const current = consumer.isOurs
        ? await ensureDurable(streams, consumer, ttlMs, { ...filter, ...config })
        : await findDurable(streams, consumer)
      if (current === undefined)
        throw new ConfigurationError(`${label} has no consumer ${consumer.name}`)
      const isGroup = group !== undefined
      // A group reads by `subject`, and acknowledges all that its consumer has up to there.
      const problem =
        findIncompatibility(current, isGroup) ??
        (isGroup || consumer.isOurs ? await filterMismatch(current) : undefined)
      if (problem === undefined) return current
      throw new ConfigurationError(`consumer ${consumer.name} of ${label} ${problem}`)
    },
  }
}
