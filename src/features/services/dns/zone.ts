/**
 * Authoritative answers for one DNS zone, worked out from a directory of services. It answers for its zone and refuses
 * everything else, so it is no open resolver. It is pure.
 */
import {
  type DnsCode,
  type DnsMessage,
  type DnsRecord,
  dnsCodes,
  writeMessage,
} from '../../../core/runtime/dns/message.ts'
import type { Endpoint } from '../endpoint.ts'

export interface Zone {
  /** In lower case, such as `shop.internal`. */
  readonly name: string
  /** The TTL of positive and negative responses. */
  readonly ttlS: number
  /** `undefined`: nothing is known yet. */
  endpoints(service: string): readonly Endpoint[] | undefined
  /** The `host:port` of every endpoint. */
  addresses(): readonly string[]
  /** Reorders the endpoints for each query, which spreads the load of clients that use the first one. */
  shuffle(endpoints: readonly Endpoint[]): readonly Endpoint[]
}

interface Records {
  readonly code: DnsCode
  readonly answers: readonly DnsRecord[]
  readonly additionals?: readonly DnsRecord[]
}

const udpBytesMin = 512
/** The largest size that avoids fragmentation (DNS flag day 2020). */
const udpBytesMax = 1_232

/** @returns the encoded response, or `undefined` if the message is itself a response. Otherwise two servers could loop. */
export function answerQuery(
  zone: Zone,
  query: DnsMessage,
  transport: 'datagram' | 'stream',
): Uint8Array | undefined {
  if (query.isResponse) return undefined
  const { code, answers, additionals = [] } = recordsFor(zone, query)
  const isAuthoritative = code === dnsCodes.fine || code === dnsCodes.noSuchName
  const response: DnsMessage = {
    id: query.id,
    isResponse: true,
    isAuthoritative,
    isTruncated: false,
    wantsRecursion: query.wantsRecursion,
    opcode: query.opcode,
    code,
    question: isPrintable(query) ? query.question : undefined,
    answers,
    additionals,
    authorities: isAuthoritative && answers.length === 0 ? [soaRecord(zone)] : [],
    udpBytesMax: query.udpBytesMax === undefined ? undefined : udpBytesMax,
  }
  const clientBytesMax = Math.max(udpBytesMin, query.udpBytesMax ?? 0)
  return encodeWithin(
    response,
    transport === 'stream' ? 65_535 : Math.min(clientBytesMax, udpBytesMax),
  )
}

/** Drops the additional records first, and then answers. A client that needs them all retries over TCP. */
function encodeWithin(response: DnsMessage, bytesMax: number): Uint8Array {
  let bytes = writeMessage(response)
  if (bytes.length > bytesMax) bytes = writeMessage({ ...response, additionals: [] })
  for (let { answers } = response; bytes.length > bytesMax && answers.length > 0;) {
    answers = answers.slice(0, Math.floor((answers.length * bytesMax) / (bytes.length + 1)))
    bytes = writeMessage({ ...response, answers, additionals: [], isTruncated: true })
  }
  return bytes
}

const isPrintable = ({ question }: DnsMessage): boolean => /^[!-~]+$/.test(question?.name ?? '')

function recordsFor(zone: Zone, query: DnsMessage): Records {
  const { question, opcode } = query
  if (opcode !== 0) return { code: dnsCodes.notImplemented, answers: [] }
  if (question === undefined) return { code: dnsCodes.malformed, answers: [] }
  const name = question.name.toLowerCase().replace(/\.$/, '')
  if (name === zone.name) {
    return { code: dnsCodes.fine, answers: question.type === 'SOA' ? [soaRecord(zone)] : [] }
  }
  if (!name.endsWith(`.${zone.name}`) || !isPrintable(query)) {
    return { code: dnsCodes.refused, answers: [] }
  }
  const subdomain = question.name.slice(0, name.length - zone.name.length - 1)
  const host = subdomain.toLowerCase().endsWith('.ip') ? subdomain.slice(0, -3) : undefined
  return host === undefined
    ? serviceRecords(zone, question.name, question.type, subdomain)
    : hostRecords(zone, question.name, question.type, host)
}

/** `inventory` and `_inventory._tcp` are the same service. `v2.inventory` is its version 2. */
function serviceRecords(zone: Zone, name: string, type: string, subdomain: string): Records {
  const service = /^_(.+)\._tcp$/i.exec(subdomain)?.[1] ?? subdomain
  const [, version, unversioned = ''] = /^v([1-9]\d*)\.(.+)$/i.exec(service) ?? []
  const exact = zone.endpoints(service)
  const isVersioned = version !== undefined && exact?.length === 0
  const endpoints = isVersioned
    ? zone.endpoints(version === '1' ? unversioned : `${unversioned}@${version}`)
    : exact
  if (endpoints === undefined) return { code: dnsCodes.serverFailed, answers: [] }
  if (endpoints.length === 0) return { code: dnsCodes.noSuchName, answers: [] }
  const { ttlS } = zone
  const targets = zone.shuffle(endpoints).flatMap(({ address, weight }) => {
    const { host, port } = splitAddress(address)
    return host === '' ? [] : [{ host, port, weight }]
  })
  if (type !== 'SRV') {
    const hosts = [...new Set(targets.map(({ host }) => host))]
    const [alias] = hosts
    // A name has either addresses or one alias.
    const areAllNames = hosts.every((host) => ipKind(host) === undefined && isHostName(host))
    if (alias !== undefined && areAllNames) {
      return { code: dnsCodes.fine, answers: [{ name, type: 'CNAME', ttlS, data: alias }] }
    }
    return {
      code: dnsCodes.fine,
      answers: hosts.flatMap((host) => addressRecords(name, host, type, ttlS)),
    }
  }
  const answers = targets.map(({ host, port, weight }): DnsRecord => {
    const data = { priority: 0, weight, port, target: targetOf(zone, host) }
    return { name, type: 'SRV', ttlS, data }
  })
  const additionals = targets.flatMap(({ host }) => {
    const target = targetOf(zone, host)
    return [
      ...addressRecords(target, host, 'A', ttlS),
      ...addressRecords(target, host, 'AAAA', ttlS),
    ]
  })
  return { code: dnsCodes.fine, answers, additionals }
}

/** Only addresses of registered instances have a name here. */
function hostRecords(zone: Zone, name: string, type: string, label: string): Records {
  const hosts = zone.addresses().map((address) => splitAddress(address).host)
  const host = hosts.find(
    (candidate) => ipKind(candidate) !== undefined && labelOf(candidate) === label.toLowerCase(),
  )
  if (host === undefined) return { code: dnsCodes.noSuchName, answers: [] }
  return { code: dnsCodes.fine, answers: addressRecords(name, host, type, zone.ttlS) }
}

/** SRV records name hosts, so an address gets a name: `x10-0-0-5.ip.shop.internal`. */
function targetOf(zone: Zone, host: string): string {
  return ipKind(host) === undefined ? host : `${labelOf(host)}.ip.${zone.name}`
}

const isHostName = (host: string): boolean => /^([\w-]{1,63}\.)*[a-z][\w-]{0,62}\.?$/i.test(host)

const labelOf = (ip: string): string => `x${ip.replace(/[.:]/g, '-').toLowerCase()}`

function addressRecords(
  name: string,
  host: string,
  type: string,
  ttlS: number,
): readonly DnsRecord[] {
  const kind = ipKind(host)
  return kind !== undefined && kind === type ? [{ name, type: kind, ttlS, data: host }] : []
}

function ipKind(host: string): 'A' | 'AAAA' | undefined {
  if (/^\d{1,3}(\.\d{1,3}){3}$/.test(host)) {
    return host.split('.').every((part) => Number(part) <= 255) ? 'A' : undefined
  }
  return /^[0-9a-f:]*:[0-9a-f:]*:[0-9a-f:]*$/i.test(host) ? 'AAAA' : undefined
}

/** An address that DNS cannot carry has the host `''`. */
function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const [, six, plain, port] =
    /^(?:\[([0-9a-f:]+)\]|([a-z0-9._-]{1,253})):(\d{1,5})$/i.exec(address) ?? []
  return { host: six ?? plain ?? '', port: Number(port ?? 0) }
}

/** Carries the TTL for negative caching. */
function soaRecord({ name, ttlS }: Zone): DnsRecord {
  const times = { refresh: 3_600, retry: 600, expire: 86_400, minimum: ttlS }
  const data = { mname: `ns.${name}`, rname: `hostmaster.${name}`, serial: 1, ...times }
  return { name, type: 'SOA', ttlS, data }
}
