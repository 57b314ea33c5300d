#include "proxy/my/rsa.h"

#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <pthread.h>

#define KEY_BITS  2048
#define BLOCK_MAX 2048 /* bytes, for a key of 16,384 bits */
#define PEM_MAX   8192

static EVP_PKEY *own_key;

static void generate_own_key(void)
{
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_id(EVP_PKEY_RSA, NULL);

	if (ctx && EVP_PKEY_keygen_init(ctx) > 0 &&
	    EVP_PKEY_CTX_set_rsa_keygen_bits(ctx, KEY_BITS) > 0)
		(void)EVP_PKEY_keygen(ctx, &own_key);
	EVP_PKEY_CTX_free(ctx);
}

static EVP_PKEY *get_own_key(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	(void)pthread_once(&once, generate_own_key);
	return own_key;
}

static void xor_with_nonce(uint8_t *data, size_t len, struct bytes nonce)
{
	for (size_t i = 0; i < len; i++)
		data[i] ^= nonce.data[i % nonce.len];
}

bool myproxy_rsa_public_key(struct buf *out)
{
	BIO *bio = BIO_new(BIO_s_mem());
	bool done = bio && get_own_key() &&
		    PEM_write_bio_PUBKEY(bio, get_own_key()) > 0;

	if (done) {
		char *pem;
		long len = BIO_get_mem_data(bio, &pem);

		buf_put(out, (struct bytes){ (uint8_t *)pem, (size_t)len });
	}
	BIO_free(bio);
	return done && buf_error(out) == OK;
}

bool myproxy_rsa_decrypt(struct bytes nonce, struct bytes encrypted,
			 struct buf *out)
{
	EVP_PKEY_CTX *ctx =
		get_own_key() ? EVP_PKEY_CTX_new(get_own_key(), NULL) : NULL;
	uint8_t clear[BLOCK_MAX];
	size_t len = sizeof clear;
	bool done =
		ctx && EVP_PKEY_decrypt_init(ctx) > 0 &&
		EVP_PKEY_CTX_set_rsa_padding(ctx, RSA_PKCS1_OAEP_PADDING) > 0 &&
		EVP_PKEY_decrypt(ctx, clear, &len, encrypted.data,
				 encrypted.len) > 0;

	if (done) {
		xor_with_nonce(clear, len, nonce);
		buf_put(out, (struct bytes){ clear, len });
	}
	OPENSSL_cleanse(clear, sizeof clear);
	EVP_PKEY_CTX_free(ctx);
	return done && buf_error(out) == OK;
}

bool myproxy_rsa_encrypt(struct bytes pem, struct bytes nonce,
			 struct bytes password, struct buf *out)
{
	BIO *bio = pem.len <= PEM_MAX ? BIO_new_mem_buf(pem.data, (int)pem.len)
				      : NULL;
	EVP_PKEY *key = bio ? PEM_read_bio_PUBKEY(bio, NULL, NULL, NULL) : NULL;
	EVP_PKEY_CTX *ctx = key ? EVP_PKEY_CTX_new(key, NULL) : NULL;
	uint8_t clear[BLOCK_MAX], encrypted[BLOCK_MAX];
	size_t len = sizeof encrypted;
	bool done =
		ctx && password.len > 0 && password.len <= sizeof clear &&
		EVP_PKEY_encrypt_init(ctx) > 0 &&
		EVP_PKEY_CTX_set_rsa_padding(ctx, RSA_PKCS1_OAEP_PADDING) > 0;

	if (done) {
		memcpy(clear, password.data, password.len);
		xor_with_nonce(clear, password.len, nonce);
		done = EVP_PKEY_encrypt(ctx, encrypted, &len, clear,
					password.len) > 0;
	}
	if (done)
		buf_put(out, (struct bytes){ encrypted, len });
	OPENSSL_cleanse(clear, sizeof clear);
	EVP_PKEY_CTX_free(ctx);
	EVP_PKEY_free(key);
	BIO_free(bio);
	return done && buf_error(out) == OK;
}
