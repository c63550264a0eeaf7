/**
 * The command line of `holdfast check`.
 */
import { historyFormats } from '../../../testing/verification/formats/history-file.ts'
import { isolationLevels } from '../../../testing/verification/isolation/levels.ts'
import { type Command, command } from '../command-line/command.ts'
import { flag, optional, required, withDefault } from '../command-line/option.ts'
import { oneOf, text, wholeNumber } from '../command-line/value-kinds.ts'
import { modelNames } from './model-names.ts'

export const check: Command = command({
  name: 'check',
  about: 'Checks a recorded history of any system, and prints one line of JSON.',
  notes: `models: ${modelNames.join(', ')}`,
  operands: [{ name: 'FILE', about: 'the history; - reads the standard input' }],
  options: {
    model: required(oneOf(modelNames, 'MODEL'), 'the consistency model to check against'),
    format: withDefault(
      oneOf(['auto', ...historyFormats], 'FORMAT'),
      'auto',
      `the format of the file: ${historyFormats.join(', ')}`,
    ),
    encoding: optional(text('NAME', 100), 'the encoding of the file, such as gbk; else UTF-8'),
    'failed-cas': withDefault(
      oneOf(['absent', 'observed']),
      'absent',
      'a failed cas did not happen, or it saw another value',
    ),
    initial: optional(
      text('VALUE'),
      'what registers, keys or the counter hold at first, as EDN: 0, "text", of a multi-register also {:x 0 :y 1}; else nil, of a counter 0',
    ),
    level: optional(
      oneOf(isolationLevels, 'LEVEL'),
      'for transactions: the isolation level to check, from read-uncommitted to strict-serializable (the default)',
    ),
    'timeout-ms': withDefault(
      wholeNumber(1, 86_400_000),
      '60000',
      'the verdict is unknown after this time',
    ),
    html: optional(text('OUT'), 'also write the history, or its failing part, as an HTML page'),
    json: flag('has no effect: the output is always JSON'),
  },
  async run({ 'failed-cas': failedCas, 'timeout-ms': timeoutMs, json: _, ...values }, [path = '']) {
    const { checkFile } = await import('./check.ts')
    return checkFile({ ...values, path, failedCas, timeoutMs })
  },
})
