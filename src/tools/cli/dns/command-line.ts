/**
 * The command line of `holdfast dns`.
 */
import { type Command, command } from '../command-line/command.ts'
import { optional, required, withDefault } from '../command-line/option.ts'
import { address, text, wholeNumber } from '../command-line/value-kinds.ts'

export const dns: Command = command({
  name: 'dns',
  about: 'Answers DNS queries for the services of a registry, over UDP and TCP.',
  notes:
    'The service "inventory" is found as inventory.ZONE, by A, AAAA and SRV. ' +
    'Queries for other names are refused: let your resolver forward only ZONE to it.',
  operands: [{ name: 'ZONE', about: 'such as shop.internal' }],
  options: {
    namespace: required(text('NAME', 100), 'the namespace of the node'),
    listen: withDefault(address, '127.0.0.1:5300', 'the address to listen on'),
    file: optional(
      text('FILE'),
      'the SQLite file with the registry (default: the default file of a node)',
    ),
    engine: optional(
      text('MODULE'),
      'for other engines: a JavaScript module that exports the driver as "otherwise"',
    ),
    'ttl-ms': withDefault(wholeNumber(1_000, 3_600_000), '5000', 'the TTL of the answers'),
  },
  async run({ 'ttl-ms': ttlMs, ...values }, [zone = '']) {
    const { serveDns } = await import('./dns.ts')
    return serveDns({ ...values, ttlMs, zone })
  },
})
