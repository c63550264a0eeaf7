import { describe, expect, it } from 'vitest'
import { loadParser } from '../../../../src/features/sharding/sql/syntax/parser.ts'
import { render } from '../../../../src/features/sharding/sql/syntax/render.ts'
import { descendants } from '../../../../src/features/sharding/sql/syntax/walk.ts'

const parsers = { postgres: await loadParser('postgres'), mysql: await loadParser('mysql') }

function shown(node): string {
  if (node.kind === 'operation') return `${node.operator}(${node.operands.map(shown)})`
  if (node.kind === 'cast') return `${shown(node.operand)}:${node.type}`
  if (node.kind === 'call')
    return `${node.name}[${node.arguments.map((item) => shown(item.expression))}]`
  return node.path?.map(({ name }) => name).join('.') ?? node.value ?? node.kind
}

it.each([
  ['postgres', 'k = 1 and a || b', 'and(=(k,1),other(a,b))'],
  ['mysql', 'k = 1 and a || b', 'or(and(=(k,1),a),b)'],
  ['mysql', 'k = 1 and a xor b', 'other(and(=(k,1),a),b)'],
  ['mysql', 'k = 5--1 or b', 'or(=(k,other(5,-1)),b)'],
  ['mysql', 'a /* /* */ or b /*+ hint */ # c', 'or(a,b)'],
  ['postgres', 'a /* /* */ or b */', 'a'],
  ['mysql', `k = "a\\"" 'b''' and t.1e = 1a`, `and(=(k,a"b'),=(t.1e,1a))`],
  ['mysql', '!k = 1', '=(other(k),1)'],
  ['mysql', '@v := a and k = 1', 'other(variable,and(a,=(k,1)))'],
  ['mysql', 'timestampdiff(day, a, b + interval 1 day)', 'timestampdiff[day,a,other(b,other(1))]'],
  ['postgres', 'not k = 1 is null', 'not(is null(=(k,1)))'],
  ['postgres', 'a between 1 and 2 and k not in (1)', 'and(comparison(a,1,2),not(in(k,1)))'],
  ['postgres', 'K = any($1::numeric(9, 2)[])', 'any(k,parameter:numeric(9,2)[])'],
  ['postgres', 'k = all(array[1])', 'other(k,array(1))'],
  ['postgres', `"K""" in (E'a\\'', $x$'$x$, E'\\101')`, `in(K",a',',other())`],
  ['postgres', '((select 1) + 1) = ((select 1) union select 2)', '=(other(subquery,1),subquery)'],
])('%s reads %s', (dialect, text, expected) => {
  expect(shown(parsers[dialect](`select 1 from t where ${text}`)[0].tree.where.expression)).toBe(
    expected,
  )
})

describe.each(['postgres', 'mysql'])('the parser for %s', (dialect) => {
  const parse = parsers[dialect]
  const parameter = (number) => (dialect === 'mysql' ? '?' : `$${number}`)

  it('has exact spans after astral text and other statements', () => {
    const [, { text, tree }] = parse(
      "select '😀;'; ; select ('é😀') x, sum(a) over (order by b) from s.tä order by (a) desc -- ;",
    )
    expect(
      [...tree.outputs, ...tree.from.items, ...tree.order].map(({ start, end }) =>
        text.slice(start, end),
      ),
    ).toEqual(["('é😀')", 'sum(a) over (order by b)', 's.tä', '(a)'])
  })

  it('finds the tables of every clause', () => {
    const [{ tree }] =
      parse(`insert into a with w as (select 1 from b) select case when exists (select 1 from c) then 1 end
      from d left join e on x in (select 1 from f) window v as (order by (select 1 from g)) returning (select 1 from h)`)
    expect(
      descendants(tree)
        .flatMap((node) => (node.kind === 'table' ? node.name.name : []))
        .join(''),
    ).toBe('abcdefgh')
  })

  it.runIf(dialect === 'postgres')('reads the outputs after RETURNING WITH', () => {
    const [{ tree }] = parse('update a set n = 1 returning with (old as o, new as w) o.n, w.n')
    expect(tree.returning).toHaveLength(2)
  })

  it('renders one row of a large INSERT with its own values', () => {
    const values = Array.from({ length: 1_000 }, (_, at) => at + 1)
    const [statement] = parse(`insert into t values ${values.map((at) => `(${parameter(at)})`)}`)
    const { table, source } = statement.tree
    const parts = [{ start: 0, end: source.rows.at(0).start }, source.rows.at(-1)]
    expect(render(statement, values, [{ ...table, text: 't_1' }], parts)).toEqual({
      text: `insert into t_1 values (${parameter(1)})`,
      values: [1_000],
    })
  })

  it('keeps few rows of a long INSERT in its tree, but each that has a new call or a subquery', () => {
    const rows = Array.from({ length: 400_000 }, (_, at) => `(${at}, 'a')`)
    rows[1_000] = '(1, nextval(2))'
    rows.fill('(1, (select 1 from u))', 2_000, 2_002)
    const [{ tree }] = parse(`insert into t values ${rows}`)
    expect(tree.source.samples.length).toBeLessThan(10)
    expect(tree.source.rows.at(399_998).cells.at(0).expression.value).toBe('399998')
    const names = descendants(tree).flatMap(({ name }) => name?.name ?? name ?? [])
    expect(names).toEqual(['t', 'nextval', 'u', 'u'])
  })

  it.each([
    ['select 1', ' union all '],
    ['select 1', ' union '],
    ['select 1', ' intersect '],
    ['a = 1', ' and '],
    ['a = 1', ' or '],
    ['a', ' + '],
    ['a', ' || '],
  ])('does not take a chain of %s with%sfor nesting', (part, separator) => {
    const chain = Array(1_000).fill(part).join(separator)
    expect(parse(part.startsWith('select') ? chain : `select ${chain}`)).toHaveLength(1)
  })

  it('finds the same tokens in a long text as in its statements', () => {
    const one = `select 'a;,)', "b,;" /* ;,) */, (é) -- ;,)\n from t`
    const statements = parse(Array(5_000).fill(one).join(';'))
    expect(statements).toHaveLength(5_000)
    expect(new Set(statements.map((statement) => JSON.stringify(statement)))).toEqual(
      new Set([JSON.stringify(parse(one)[0])]),
    )
  })

  it('caches trees, and takes empty text', () => {
    expect(parse('select 1')).toBe(parse('select 1'))
    expect(['', ' ;', '/* */'].flatMap(parse)).toEqual([])
  })

  it('does not take other commands for a plain COMMIT', () => {
    expect(parse('commit and chain; commit').map(({ tree }) => tree.kind)).toEqual([
      'other',
      'transaction',
    ])
  })

  it('refuses what is too large, too deep or not understood', () => {
    expect(() => parse(' '.repeat(2 ** 26 + 1))).toThrow(/limit is 67108864/)
    expect(() => parse(`select ${'1,'.repeat(500_000)}1`)).toThrow(/more than 1000000 words/)
    expect(() => parse('end;'.repeat(100_001))).toThrow(/more than 100000 statements/)
    expect(() => parse(`select ${'('.repeat(500)}1${')'.repeat(500)}`)).toThrow(/400 levels/)
    expect(() => parse('select 1 from t where a in (table u)')).toThrow(/not understood at "table"/)
  })
})

it('keeps the code of a Postgres syntax error', () => {
  expect(() => parsers.postgres('select from from')).toThrow(
    expect.objectContaining({ code: '42601', position: '13', outcome: 'invalid' }),
  )
})

it('refuses what the server may read differently, and keeps a stored program whole', () => {
  expect(() => parsers.mysql('delete from t where k = 1 /*! or 1 */')).toThrow(/executable/)
  expect(() => parsers.mysql("set sql_mode = 'ANSI_QUOTES'")).toThrow(/meaning of quotes/)
  expect(
    parsers.mysql('create procedure p() begin if 1 then do 1; end if; end; select 1'),
  ).toHaveLength(2)
})
