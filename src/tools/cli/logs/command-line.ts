/**
 * The command line of `holdfast logs`.
 */

import { parseInstant } from '../../../core/runtime/text/instant.ts'
import { levels } from '../../../features/logs/line-parser.ts'
import { otlpProtocols } from '../../../features/logs/otlp/target.ts'
import { type Command, command } from '../command-line/command.ts'
import { flag, optional, required, type ValueKind, withDefault } from '../command-line/option.ts'
import { listOf, oneOf, text, wholeNumber } from '../command-line/value-kinds.ts'

const moment: ValueKind<Date> = {
  placeholder: 'TIME',
  expected: 'a time with its zone, such as 2027-01-15T08:00:00+08:00',
  parse(input) {
    const atMs = parseInstant(input)
    return atMs === undefined ? undefined : new Date(atMs)
  },
}

const expression: ValueKind<RegExp> = {
  placeholder: 'REGEXP',
  expected: 'a regular expression without slashes',
  parse(input) {
    try {
      return new RegExp(input)
    } catch {
      return undefined // the caller names the option
    }
  },
}

const field: ValueKind<readonly [string, string]> = {
  placeholder: 'FIELD=VALUE',
  expected: 'a field and its value, such as status=500',
  parse(input) {
    const at = input.indexOf('=')
    return at > 0 ? [input.slice(0, at), input.slice(at + 1)] : undefined
  },
}

export const logs: Command = command({
  name: 'logs',
  about: 'Collects log files through rotation and restarts, or searches what was collected.',
  notes:
    "With a PATTERN it collects; quote it, as in 'logs/*.log', so that later files are found. " +
    'Without one it prints the lines that match, the newest first. ' +
    'OTEL_EXPORTER_OTLP_HEADERS in the environment has the headers for --otlp.',
  operands: [{ name: 'PATTERN', about: 'the files to follow', count: 'any' }],
  options: {
    namespace: required(text('NAME', 100), 'the namespace of the node'),
    name: optional(text('NAME', 50), 'the name given to logs() (default: the namespace)'),
    file: optional(text('FILE'), 'the SQLite file (default: the default file of a node)'),
    engine: optional(
      text('MODULE'),
      'for other engines: a JavaScript module that exports the driver "otherwise", and maybe "search"',
    ),
    otlp: optional(text('URL'), 'send lines there instead: http://localhost:4318/v1/logs'),
    'otlp-protocol': optional(
      oneOf(otlpProtocols),
      "http/protobuf needs OpenTelemetry's exporter (default: http/json)",
    ),
    'retain-days': withDefault(wholeNumber(1, 3_650), '30', 'how long lines are kept and found'),
    machine: optional(
      text('NAME', 253),
      'the name under which checkpoints are stored (default: the host name)',
    ),
    'time-zone': optional(text('ZONE', 100), 'the IANA time zone of times that state none'),
    service: optional(text('NAME', 255), "the process of the lines (default: their file's name)"),
    encoding: optional(text('NAME', 100), 'the encoding of the files, such as gbk'),
    'entry-start': optional(expression, 'matches the first line of each entry'),
    rotated: optional(text('PATTERN', 1_024), 'where rotation puts the files'),
    once: flag('collect the current contents of the files, then exit'),
    find: optional(text('WORDS', 1_000), 'only lines with all these words'),
    level: optional(oneOf(levels), 'only lines of this level'),
    'level-min': optional(oneOf(levels), 'only lines of this level or a more severe one'),
    where: optional(listOf(field), 'only JSON lines with these values'),
    'on-machine': optional(text('NAME', 253), 'only lines of this machine'),
    since: optional(moment, 'only lines from this time on'),
    until: optional(moment, 'only lines before this time'),
    trace: optional(text('ID', 32), 'only lines of this trace'),
    limit: withDefault(wholeNumber(1, 1_000), '100', 'how many lines to print'),
    json: flag('print each line as JSON, with all its fields'),
  },
  async run(
    { 'retain-days': days, 'time-zone': timeZone, 'otlp-protocol': protocol, ...values },
    files,
  ) {
    const { collectLogs, printLogs } = await import('./logs.ts')
    const name = values.name ?? values.namespace
    const { service, encoding, rotated, level, trace, since, until } = values
    const source = { service, encoding, rotated, entryStart: values['entry-start'] }
    const where = values.where && Object.fromEntries(values.where)
    const levelMin = values['level-min']
    const filter = { level, levelMin, trace, since, until, where, machine: values['on-machine'] }
    const retainMs = days * 86_400_000
    const request = { ...values, name, files, source, filter, timeZone, protocol, retainMs }
    return files.length > 0 ? collectLogs(request) : printLogs(request)
  },
})
