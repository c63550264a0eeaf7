"""Writes the files of parquet-input.test.ts: pip install pyarrow duckdb, and run it in this folder."""
import datetime as dt
from decimal import Decimal

import duckdb
import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.parquet as pq

sales = pa.table({"sku": ["tea", "soap", None] * 100, "quantity": pa.array(range(300), pa.int32())})
for codec in ["snappy", "gzip", "brotli", "zstd", "lz4"]:
    pq.write_table(sales, f"pyarrow-{codec}.parquet", compression=codec, row_group_size=200, store_schema=False,
                   data_page_size=64, write_batch_size=70, data_page_version="2.0" if codec == "zstd" else "1.0")
for codec in ["zstd", "lz4_raw"]:
    duckdb.sql(f"copy sales to 'duckdb-{codec}.parquet' (compression {codec})")

ids = [Decimal(10**20 + 1), Decimal(-(10**20) - 2), Decimal(7), None]
pq.write_table(pa.table({
    "id": pa.array(ids, pa.decimal128(38, 0)),
    "scaled": pa.array(ids, pa.decimal128(38, 10)),
    "price": pa.array([Decimal("19.99")] * 4, pa.decimal128(18, 2)),
    "bytes": [b"\xff\x01", b"\xfe\x01", b"text", None],
    "at": pa.array([dt.datetime(2026, 3, 1, 12)] * 4, pa.timestamp("ns")),
    "order": pa.array([{"ids": ids, "day": dt.date(2026, 3, 1)}] * 4,
                      pa.struct([("ids", pa.list_(pa.decimal128(38, 0))), ("day", pa.date32())])),
}), "pyarrow-types.parquet", store_schema=False)
duckdb.sql("""copy (select 123456789012345679::decimal(18, 0) as id, 1.5::decimal(4, 1) as price, interval '1 month 2 days 3 seconds' as span,
  '0198c0de-0000-7000-8000-000000000001'::uuid as uuid, '{"id":9007199254740993}'::json as json, date '2026-03-01' as day,
  timestamptz '2026-03-01 12:00:00+01' as at, 18446744073709551615::ubigint as unsigned, map {'a': 1} as counts,
  'paid'::enum('open', 'paid') as status) to 'duckdb-types.parquet'""")
duckdb.sql("""copy (select map {date '2026-03-01': 1} as days, map {{'a': 1}: 1, {'a': 2}: 2} as pairs) to 'duckdb-map-keys.parquet'""")

parts = pa.table({"city": ["New York", None], "year": [2026, 2025], "quantity": pa.array([1, 2], pa.int32())})
ds.write_dataset(parts, "pyarrow-parts", format="parquet", partitioning=["year", "city"], partitioning_flavor="hive")
duckdb.sql("copy parts to 'duckdb-parts' (format parquet, partition_by (year, city))")

# One row group of several ranges, in every encoding, with pages that end elsewhere than the ranges do.
rows = range(17_000)
def gaps(values):
    return [None if row % 7 == 3 or 9_000 < row < 11_000 else value for row, value in enumerate(values)]
numbers, texts = gaps([row % 50 for row in rows]), gaps([f"茶{row % 30}" for row in rows])
encoded = {
    "plain": (pa.array(numbers, pa.int32()), "PLAIN"),
    "delta": (pa.array(numbers, pa.timestamp("ms")), "DELTA_BINARY_PACKED"),
    "split": (pa.array(numbers, pa.float64()), "BYTE_STREAM_SPLIT"),
    "fixed": (pa.array(numbers, pa.decimal128(20, 0)), "DELTA_BYTE_ARRAY"),
    "text": (texts, "PLAIN"),
    "lengths": (texts, "DELTA_LENGTH_BYTE_ARRAY"),
    "prefixes": (texts, "DELTA_BYTE_ARRAY"),
    "bits": (gaps([row % 3 == 0 for row in rows]), "PLAIN"),
    "runs": (gaps([row % 40 < 25 for row in rows]), "RLE"),
}
table = pa.table({
    **{name: values for name, (values, _) in encoded.items()},
    "dictionary": texts,
    "nothing": pa.array([None for _ in rows], pa.string()),
    "lists": gaps([[[row % 5, None], []][:row % 3] if row != 8_191 else [[1] * 20_000] for row in rows]),
    "struct": gaps([{"id": row % 9, "tags": ["a", "b"][:row % 3]} for row in rows]),
})
for version in ["1.0", "2.0"]:
    pq.write_table(table, f"pyarrow-encodings-{version}.parquet", compression="zstd", store_schema=False, data_page_version=version,
                   use_dictionary=["dictionary", "nothing", "struct.id"], write_statistics=False, max_rows_per_page=5_000,
                   column_encoding={name: encoding for name, (_, encoding) in encoded.items()})
