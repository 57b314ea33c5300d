#include "tc/cli/repair/revert_columns.h"

#include <string.h>

static const char *string_member(const cJSON *object, const char *name)
{
	const char *text = cJSON_GetStringValue(
		cJSON_GetObjectItemCaseSensitive(object, name));

	return text ? text : "";
}

/* The table may be named with or without its schema. */
static bool names_column(struct bytes name, const char *table,
			 const char *column)
{
	size_t table_len = strlen(table), column_len = strlen(column), len;

	if (name.len <= column_len + 1)
		return bytes_equal(name, bytes_of(column));
	len = name.len - column_len - 1;
	return name.data[len] == '.' &&
	       memcmp(name.data + len + 1, column, column_len) == 0 &&
	       len <= table_len &&
	       memcmp(name.data, table + table_len - len, len) == 0 &&
	       (len == table_len || table[table_len - len - 1] == '.');
}

/* The agent's values for this row; NULL if no column of it can be reverted. */
static const cJSON *proposed_values(const cJSON *row)
{
	const cJSON *back = cJSON_GetObjectItemCaseSensitive(row, "back");

	return cJSON_IsObject(back)
		       ? back
		       : cJSON_GetObjectItemCaseSensitive(row, "back_numeric");
}

/* Adds the named column to the row's "selected". E_NOTFOUND: the branch did not change it. */
static int select_column(const cJSON *row, struct bytes name, struct buf *why)
{
	cJSON *selected = cJSON_GetObjectItemCaseSensitive(row, "selected");
	const cJSON *columns = cJSON_GetObjectItemCaseSensitive(row, "columns"),
		    *column;
	const char *table = string_member(row, "table");
	const char *reason = string_member(row, "back_why");

	cJSON_ArrayForEach(column, columns)
	{
		const char *own = string_member(column, "name");
		const cJSON *value = cJSON_GetObjectItemCaseSensitive(
			proposed_values(row), own);

		if (!names_column(name, table, own) ||
		    cJSON_Compare(
			    cJSON_GetObjectItemCaseSensitive(column, "before"),
			    cJSON_GetObjectItemCaseSensitive(column, "after"),
			    true))
			continue;
		if (!value || cJSON_IsFalse(value)) {
			/* The agent explains only the first column that failed. */
			if (!value && proposed_values(row))
				reason = "it is not numeric";
			buf_printf(
				why,
				"--give-back cannot compute %s.%s%s%s; omit the column, or use --values",
				table, own, *reason ? ": " : "", reason);
			return E_INVALID;
		}
		cJSON_DeleteItemFromObjectCaseSensitive(selected, own);
		cJSON_AddItemToObject(selected, own,
				      cJSON_Duplicate(value, true));
		return OK;
	}
	return E_NOTFOUND;
}

int revert_columns_select(cJSON *difference, const char *list, struct buf *why)
{
	cJSON *rows = cJSON_GetObjectItemCaseSensitive(difference, "rows"),
	      *row;

	cJSON_ArrayForEach(row, rows)
	{
		cJSON_AddObjectToObject(row, "selected");
	}
	do {
		struct bytes name = bytes_of(list);
		bool found = false;

		name.len = strcspn(list, ",");
		cJSON_ArrayForEach(row, rows)
		{
			int rc = select_column(row, name, why);

			if (rc != OK && rc != E_NOTFOUND)
				return rc;
			found |= rc == OK;
		}
		if (!found) {
			buf_printf(
				why,
				"--give-back names \"%.*s\", but the branch changed no such column in a dirty row",
				(int)name.len, list);
			return E_INVALID;
		}
		list += name.len;
	} while (*list++ == ',');
	cJSON_ArrayForEach(row, rows)
	{
		cJSON *selected;

		if (!proposed_values(row))
			continue;
		selected = cJSON_DetachItemFromObjectCaseSensitive(row,
								   "selected");
		cJSON_DeleteItemFromObjectCaseSensitive(row, "back");
		cJSON_DeleteItemFromObjectCaseSensitive(row, "back_why");
		cJSON_AddItemToObject(row, "back", selected);
	}
	return OK;
}
