#include "base/conf/table_list.h"

#include "base/bytes.h"

#include <strings.h>

bool table_list_has(const char *list, struct bytes schema, struct bytes name,
		    struct bytes column)
{
	while (list && *(list += strspn(list, ", \t"))) {
		struct bytes word = { (const uint8_t *)list,
				      strcspn(list, ", \t") };

		list += word.len;
		if (column.len > 0) {
			if (word.len <= column.len ||
			    word.data[word.len - column.len - 1] != '.' ||
			    strncasecmp(list - column.len,
					(const char *)column.data,
					column.len) != 0)
				continue;
			word.len -= column.len + 1;
		}
		if (word.len > schema.len && bytes_has_prefix(word, schema) &&
		    word.data[schema.len] == '.' && !bytes_equal(word, name))
			word = (struct bytes){ word.data + schema.len + 1,
					       word.len - schema.len - 1 };
		if (bytes_equal(word, BYTES("*")) || bytes_equal(word, name))
			return true;
	}
	return false;
}
