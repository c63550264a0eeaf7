/** The format of the files that hold released SQL. */
import { expect, test } from 'vitest'
import { parseSql, sqlModule } from '../../../scripts/build/sql-files.mjs'

const source = '-- | Why.\n\nbegin \n  -- | How.\n  -- kept\n  select 1;\nend\n;\nselect 2\n;\n'
const statements = ['\nbegin \n  -- kept\n  select 1;\nend', 'select 2']

test('everything but the marked comments and the terminators is installed', () => {
  expect(parseSql('a.sql', source)).toEqual(statements)
})

test('a checkout with CRLF gives the same text', () => {
  expect(parseSql('a.sql', source.replaceAll('\n', '\r\n'))).toEqual(statements)
})

test.each(['', 'select 1;\n', `${source}select 3\n`])('%j lacks a terminator', (text) => {
  expect(() => parseSql('a.sql', text)).toThrow('a.sql: the last statement must end')
})

test('a byte order mark and a comment after a tab are not installed', () => {
  expect(parseSql('a.sql', `\uFEFF\t${source}`)).toEqual(statements)
})

test.each(['; ', '  ;', '; -- why', ';\n;', ';\n\n;'])(
  '%j between statements is refused',
  (end) => {
    expect(() => parseSql('a.sql', `select 1\n${end}\nselect 2\n;\n`)).toThrow('a.sql: statement')
  },
)

test.each([1, 1_000])('the module keeps special characters in %i lines', async (lines) => {
  const text = 'select `a`, "b", \'$&\\n\' -- é \x24{a} \r.\n'.repeat(lines)
  const code = sqlModule('a.sql', `${text}\n;\n`)
  const loaded = await import(`data:text/javascript,${encodeURIComponent(code)}`)
  expect({ ...loaded }).toEqual({ script: text, statements: [text] })
})
