package shop;

public interface Ledger {
    void book(String token, String buyer, int amount);
}
